//! A pod of the Helm chart on its bad days: the chart's own script with the real node, as the first process of a
//! container.

use std::path::Path;

use tests::Lab;
use tests::prerequisites::{Tool, has, lacks, program};

use crate::manual::typed;
use crate::rules::passes;

/// The environment that Kubernetes gives a joining pod: its directories, a volume and its variables. `probe PATH`
/// prints the status that a probe sees.
const POD_SETUP_SCRIPT: &str = r#"
    export NAME=tandem-lon-0 SITE=lon ADDRESS=127.0.2.1 TANDEM_TOKEN=an-admin-token-for-this-test METRICS_TOKEN=another-one-for-this-test
    mkdir /mnt/etc /mnt/work-etc
    mount -t overlay -o lowerdir=/etc,upperdir=/mnt/etc,workdir=/mnt/work-etc none /etc
    mount -t tmpfs none /run
    mount -t tmpfs none /var/lib
    mkdir -p /etc/tandem/tls /run/tandem /var/lib/tandem
    mount -t tmpfs -o size=256m none /var/lib/tandem
    cp -r "$TEMPLATE" /etc/tandem/template
    probe() {
        { exec 3<>/dev/tcp/127.0.2.1/8060 && printf 'GET %s HTTP/1.0\r\n\r\n' "$1" >&3 && head -n 1 <&3 | cut -d ' ' -f 2; } 2>/dev/null
    }
    pod() { exec unshare --pid --fork --kill-child --mount-proc sh /etc/tandem/template/start; }
    says() { for _ in $(seq 450); do grep -q "$1" /tmp/pod.log && return; sleep 0.2; done; echo "nothing says: $1"; cat /tmp/pod.log; exit 1; }
"#;

/// Its certificate is not in the secret.
const NO_SECRET: &str = r#"
    (pod) >/tmp/pod.log 2>&1; echo "without a certificate: $?"; cat /tmp/pod.log
"#;

/// The volume is full at first. Then there is room, but no node to join.
const NO_ROOM: &str = r#"
    tandem cluster certs --out /tmp/certs tandem-lon-0 >/dev/null
    cp /tmp/certs/ca.pem /tmp/certs/tandem-lon-0.* /etc/tandem/tls/
    cat /dev/zero >/var/lib/tandem/old-records 2>/dev/null
    (pod) >/tmp/pod.log 2>&1 & pod=$!
    says 'is full'
    rm /var/lib/tandem/old-records
    says 'cannot join the cluster yet'
    echo "waiting: alive $(probe /healthz), ready $(probe /readyz)"
    kill -TERM "$(cat /proc/$pod/task/$pod/children)"
    wait $pod; echo "told to end: $?"
"#;

#[test]
fn the_node_accepts_what_the_chart_writes_for_all_features() {
    if program("go").is_some() || lacks("go, which renders the chart") {
        passes(Path::new("deploy/helm/check.py"), &["--node", &tests::node::executable().to_string_lossy()]);
    }
}

#[test]
fn pod_reports_missing_prerequisites_waits_for_them_and_stops_on_a_signal() {
    if !has(Tool::World) || (program("go").is_none() && !lacks("go, which renders the chart")) {
        return;
    }
    let lab = Lab::beside();
    let template = lab.path("template");
    std::fs::create_dir(&template).expect("the lab's folder is writable");
    passes(Path::new("deploy/helm/check.py"), &["--pod", &template.to_string_lossy()]);
    let script = format!("TEMPLATE={}\n{POD_SETUP_SCRIPT}{NO_SECRET}{NO_ROOM}", template.display());
    let output = typed(&lab, &script);
    for seen in
        ["without a certificate: 2\ntandem: ", "/etc/tandem/tls/", "waiting: alive 200, ready 503", "told to end: 0"]
    {
        assert!(output.contains(seen), "no `{seen}`: {output}");
    }
}
