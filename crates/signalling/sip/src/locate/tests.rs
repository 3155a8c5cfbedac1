use super::*;

const ALL_TRANSPORTS: [Transport; 3] = [Transport::Udp, Transport::Tcp, Transport::Tls];

fn locate(uri: &str) -> DnsServerLocator {
    DnsServerLocator::uri(&Uri::parse(uri).expect("a URI"), &ALL_TRANSPORTS, 1)
}

fn srv(priority: u16, weight: u16, port: u16, target: &str) -> Srv {
    Srv { priority, weight, port, target: target.to_owned() }
}

fn naptr(order: u16, preference: u16, service: &str, replacement: &str) -> Naptr {
    Naptr {
        order,
        preference,
        flags: "s".to_owned(),
        service: service.to_owned(),
        regexp: String::new(),
        replacement: replacement.to_owned(),
    }
}

/// Runs the search against a zone, and answers the names asked and the targets found.
fn run(mut locate: DnsServerLocator, zone: impl Fn(&DnsQuery) -> Option<DnsAnswer>) -> (Vec<DnsQuery>, Vec<String>) {
    let mut asked = Vec::new();
    while let Some(query) = locate.next_query() {
        let none = match &query {
            DnsQuery::Naptr(_) => DnsAnswer::Naptr(Vec::new()),
            DnsQuery::Srv(_) => DnsAnswer::Srv(Vec::new()),
            DnsQuery::Host(_) => DnsAnswer::Host(Vec::new()),
        };
        locate.answer(zone(&query).unwrap_or(none));
        asked.push(query);
    }
    let targets = locate.targets().iter().map(|t| format!("{} {}", t.transport.param(), t.address)).collect();
    (asked, targets)
}

fn host(ip: &str) -> Option<DnsAnswer> {
    Some(DnsAnswer::Host(vec![ip.parse().expect("an address")]))
}

#[test]
fn addresses_need_no_query() {
    for (uri, target) in [
        ("sip:192.0.2.1", "udp 192.0.2.1:5060"),
        ("sips:192.0.2.1", "tls 192.0.2.1:5061"),
        ("sip:[2001:db8::1]:5070;transport=tcp", "tcp [2001:db8::1]:5070"),
        ("sips:192.0.2.1;transport=tcp", "tls 192.0.2.1:5061"),
        ("sip:example.com;maddr=192.0.2.9", "udp 192.0.2.9:5060"),
    ] {
        assert_eq!(run(locate(uri), |_| None), (vec![], vec![target.to_owned()]), "{uri}");
    }
}

#[test]
fn explicit_port_skips_naptr_and_srv() {
    let (asked, targets) = run(locate("sip:gw.example.com:5080"), |_| host("192.0.2.2"));
    assert_eq!(asked, [DnsQuery::Host("gw.example.com".into())]);
    assert_eq!(targets, ["udp 192.0.2.2:5080"]);
}

#[test]
fn naptr_leads_to_srv_leads_to_hosts() {
    let (asked, targets) = run(locate("sip:example.com"), |query| match query {
        DnsQuery::Naptr(_) => Some(DnsAnswer::Naptr(vec![
            naptr(20, 0, "SIP+D2U", "_sip._udp.example.com."),
            naptr(10, 0, "SIP+D2T", "_sip._tcp.example.com."),
            naptr(5, 0, "SIP+D2S", "_sip._sctp.example.com."),
        ])),
        DnsQuery::Srv(name) if name == "_sip._tcp.example.com" => {
            Some(DnsAnswer::Srv(vec![srv(2, 0, 5061, "b.example.com."), srv(1, 0, 5062, "a.example.com.")]))
        }
        DnsQuery::Srv(_) => Some(DnsAnswer::Srv(vec![srv(1, 0, 5063, "a.example.com")])),
        DnsQuery::Host(name) if name == "a.example.com" => host("192.0.2.1"),
        DnsQuery::Host(_) => host("2001:db8::2"),
    });
    assert_eq!(targets, ["tcp 192.0.2.1:5062", "tcp [2001:db8::2]:5061", "udp 192.0.2.1:5063"]);
    assert_eq!(asked.len(), 6);
}

#[test]
fn without_naptr_each_transport_is_asked_for() {
    let (asked, targets) = run(locate("sip:example.com"), |query| match query {
        DnsQuery::Host(_) => host("192.0.2.3"),
        DnsQuery::Naptr(_) | DnsQuery::Srv(_) => None,
    });
    let srv = |name: &str| DnsQuery::Srv(format!("{name}.example.com"));
    let host = DnsQuery::Host("example.com".into());
    assert_eq!(
        asked,
        [DnsQuery::Naptr("example.com".into()), srv("_sip._udp"), srv("_sip._tcp"), srv("_sips._tcp"), host]
    );
    assert_eq!(targets, ["udp 192.0.2.3:5060"]);
}

#[test]
fn sips_never_uses_a_plaintext_transport() {
    let (asked, targets) = run(locate("sips:example.com"), |query| match query {
        DnsQuery::Naptr(_) => Some(DnsAnswer::Naptr(vec![naptr(1, 1, "SIP+D2U", "u"), naptr(2, 1, "SIPS+D2T", "t")])),
        DnsQuery::Srv(_) => Some(DnsAnswer::Srv(vec![srv(1, 1, 5061, "h")])),
        DnsQuery::Host(_) => host("192.0.2.4"),
    });
    assert!(asked.contains(&DnsQuery::Srv("t".into())) && !asked.contains(&DnsQuery::Srv("u".into())));
    assert_eq!(targets, ["tls 192.0.2.4:5061"]);
    assert_eq!(run(locate("sips:h;transport=udp"), |_| host("192.0.2.4")), (vec![], vec![]));
}

#[test]
fn a_dot_means_that_there_is_no_service() {
    let (asked, targets) = run(locate("sip:example.com;transport=udp"), |query| match query {
        DnsQuery::Srv(_) => Some(DnsAnswer::Srv(vec![srv(0, 0, 0, ".")])),
        DnsQuery::Host(_) | DnsQuery::Naptr(_) => host("192.0.2.5"),
    });
    assert_eq!(asked.len(), 1);
    assert_eq!(targets, [""; 0]);
}

#[test]
fn a_failed_srv_lookup_does_not_fall_back_to_the_host() {
    let unknown = |what: &'static str| {
        move |query: &DnsQuery| match query {
            DnsQuery::Naptr(_) if what == "naptr" => Some(DnsAnswer::Unknown),
            DnsQuery::Srv(name) if name.starts_with(what) => Some(DnsAnswer::Unknown),
            DnsQuery::Host(_) => host("192.0.2.5"),
            DnsQuery::Naptr(_) | DnsQuery::Srv(_) => None,
        }
    };
    assert_eq!(run(locate("sip:example.com;transport=udp"), unknown("_sip._udp")).1, [""; 0]);
    assert_eq!(run(locate("sip:example.com"), unknown("_sip._tcp")).1, [""; 0], "one of several");
    assert_eq!(
        run(locate("sip:example.com"), unknown("naptr")).1,
        ["udp 192.0.2.5:5060"],
        "SRV records said it without NAPTR"
    );
}

#[test]
fn duplicate_targets_are_tried_once() {
    let (_, targets) = run(locate("sip:example.com;transport=tcp"), |query| match query {
        DnsQuery::Srv(_) => {
            Some(DnsAnswer::Srv(vec![srv(1, 0, 5060, "a"), srv(2, 0, 5060, "b"), srv(3, 0, 5061, "a")]))
        }
        DnsQuery::Host(_) => host("192.0.2.6"),
        DnsQuery::Naptr(_) => None,
    });
    assert_eq!(targets, ["tcp 192.0.2.6:5060", "tcp 192.0.2.6:5061"]);
}

#[test]
fn a_configured_host_names_its_transport() {
    let to = |name, port, transport| {
        run(DnsServerLocator::host(name, port, transport, &ALL_TRANSPORTS, 1), |_| host("192.0.2.7")).1
    };
    assert_eq!(to("gw.example.com", Some(5080), Some(Transport::Tls)), ["tls 192.0.2.7:5080"]);
    assert_eq!(to("192.0.2.8", None, None), ["udp 192.0.2.8:5060"]);
    assert_eq!(to("2001:db8::8", None, Some(Transport::Tcp)), ["tcp [2001:db8::8]:5060"]);
    assert_eq!(to("gw.example.com", None, Some(Transport::Ws)), [""; 0], "none of our transports");
}

#[test]
fn weights_share_the_load() {
    let mut first = [0_u32; 2];
    for seed in 0..4_000 {
        let records = vec![srv(1, 10, 1, "a"), srv(1, 30, 2, "b"), srv(0, 0, 3, "c")];
        let ordered = by_priority(records, &mut SrvShuffleRng::new(seed));
        assert_eq!(ordered[0].target, "c");
        first[usize::from(ordered[1].port - 1)] += 1;
    }
    assert!((800..1_300).contains(&first[0]), "{first:?}");
    let zero_first =
        |seed| by_priority(vec![srv(1, 9, 1, "a"), srv(1, 0, 2, "zero")], &mut SrvShuffleRng::new(seed))[0].port == 2;
    let drawn = (0..1_000).filter(|seed| zero_first(*seed)).count();
    assert!((50..200).contains(&drawn), "weight zero has a small chance, not none: {drawn}");
}

#[test]
fn queries_are_bounded_in_an_endless_zone() {
    let many = |_: &DnsQuery| Some(DnsAnswer::Srv((0..200).map(|n| srv(n, 0, 1, &format!("h{n}"))).collect()));
    let (asked, _) = run(locate("sip:example.com;transport=udp"), many);
    assert!(asked.len() <= MAX_DNS_QUERIES_PER_URI);
    let wide = |query: &DnsQuery| match query {
        DnsQuery::Host(_) => Some(DnsAnswer::Host((0..200).map(|n| IpAddr::from([192, 0, 2, n])).collect())),
        DnsQuery::Naptr(_) | DnsQuery::Srv(_) => None,
    };
    assert_eq!(run(locate("sip:example.com:5060"), wide).1.len(), MAX_RESOLVED_TARGETS);
}
