//! The JSON of released nodes, and its equivalence with `leader.proto`.

use super::*;
use crate::outcome::ReplyFromLeader;
use crate::raft::assert_compatible;
use crate::{Authorship, RpcKind};
use schema::{Change, Document};

const ID: RequestId = RequestId { process: 1, number: 2 };

fn expand(json: &str) -> String {
    json.replace("ID", r#"{"process":1,"number":2}"#)
        .replace("IMPORT", r#""import":{"process":3,"number":4}"#)
        .replace("BY", r#""by":{"who":"w","token":"t","comment":"c"}"#)
        .replace("REBASE", r#""rebase":{"depends_on":[KEY],"sources":[{"Deck":"d"}],PERMITS}"#)
        .replace("PERMITS", r#""permits":{"losses":true,"moves":false,"foreign":true}"#)
        .replace("KEY", r#"{"Account":"a"}"#)
        .replace("PLACE", r#""place":{"file":"a.toml","line":3}"#)
        .replace("WHAT", r#""what":"w","mend":"m""#)
}

fn check_ask(ask: &str, body: &str) {
    assert_compatible::<LeaderRequestFrame>(&expand(&format!(r#"{{"Whole":{{"id":ID,"ask":{ask}}}}}"#)), body);
}

fn check_outcome(outcome: &str) {
    assert_compatible::<Result<ReplyFromLeader, TableStoreError>>(
        &expand(&format!(r#"{{"Ok":{{"index":7,"done":{outcome}}}}}"#)),
        "",
    );
}

#[test]
fn released_requests_are_unchanged() {
    assert_compatible::<LeaderRequestFrame>(&expand(r#"{"Part":{"id":ID,"number":3,"of":4}}"#), "part");
    assert_compatible::<LeaderRequestFrame>(&expand(r#"{"Again":{"id":ID}}"#), "");
    check_ask(r#"{"Stage":{IMPORT,"piece":5}}"#, "rows");
    for ask in [
        r#""ReadIndex""#,
        r#"{"Propose":{"change":{"put":[],"delete":[KEY]},BY,"expect":null}}"#,
        r#"{"Propose":{"change":{"put":[],"delete":[]},BY,"expect":0,REBASE}}"#,
        r#"{"Apply":{"document":{"rows":[],"marks":[],"kinds":["deck"],"decks_kept":["d"]},"prune":true,BY,"expect":5}}"#,
        r#"{"Rollback":{"to":3,BY,"expect":5}}"#,
        r#"{"Commit":{IMPORT,"pieces":6,"replace":[KEY],BY,"expect":5,REBASE}}"#,
        r#"{"Discard":{IMPORT}}"#,
        r#"{"AddLearner":{"node":3,"address":"a:1"}}"#,
        r#"{"SetVoters":[1,3]}"#,
        r#"{"RemoveLearner":3}"#,
        r#"{"Cluster":{"Fence":{"node":3,"incarnation":4}}}"#,
        r#"{"Money":{"Enter":[]}}"#,
        r#"{"Tokens":{"Revoke":{"hash":"h","stamp":{"at":5,"by":"b"}}}}"#,
        r#"{"Fraud":{"learn":[["a",null]]}}"#,
        r#"{"Logins":{"id":3,"entry":{"at":5,"by":"b","address":"a","action":"x"},"login":null}}"#,
        r#"{"Voicemail":{"user":"alice","since":3,"operation":{"Delete":["1.2.3.4"]}}}"#,
        r#"{"Mail":{"Cancel":3}}"#,
        r#"{"Messaging":{"Delete":{"user":"a","id":3}}}"#,
        r#"{"Availability":{"spans":[{"subject":"Cluster","condition":"InService","since":1,"until":2}],"expire":1}}"#,
        r#"{"Receipts":{"Put":{"key":"k","owner":{"Account":"a"},"attempt":3,"progress":{"RunningUntil":5}}}}"#,
    ] {
        check_ask(ask, "");
    }
    for (action, audience) in [
        (r#"{"Create":{"kind":"rate","parent":"d","row":{"a":1}}}"#, r#""Provider""#),
        (r#"{"Patch":[KEY,{"a":null}]}"#, r#"{"Account":"a"}"#),
        (r#"{"Entries":{"key":KEY,"field":"f","add":["a"],"remove":["r"]}}"#, r#"{"Customer":"a"}"#),
        (r#"{"Delete":{"key":KEY,"cascade":true}}"#, r#""Provider""#),
    ] {
        let edits = format!(r#"{{"edits":[{{"action":{action},"if_match":"*"}}],"audience":{audience},PERMITS}}"#);
        check_ask(&format!(r#"{{"Edit":{{"edits":{edits},"dry_run":true,BY}}}}"#), "");
    }
}

#[test]
fn rows_and_their_source_lines_survive_protobuf() {
    let text =
        "[[user]]\nname = \"bob\"\npassword = \"x\"\naccount = \"a\"\n[[deck]]\nname = \"d\"\ncurrency = \"EUR\"\n";
    let document = Document::parse(&[("a.toml".into(), text.into())]).unwrap();
    let change = Change { put: document.rows().cloned().collect(), delete: Vec::new() };
    for ask in [
        LeaderOp::Propose { change, by: Authorship::default(), expect: None, rebase: None },
        LeaderOp::Apply { document, prune: false, by: Authorship::default(), expect: None },
    ] {
        let json = serde_json::to_string(&LeaderRequestFrame::Whole { id: ID, ask: Box::new(ask) }).unwrap();
        assert_compatible::<LeaderRequestFrame>(&json, "");
    }
}

#[test]
fn released_replies_are_unchanged() {
    for outcome in [
        r#""Nothing""#,
        r#"{"Revision":{"revision":5,"lines":["l"]}}"#,
        r#"{"Edited":{"revision":5,"rows":[null,{"key":KEY,"row":{},"etag":"e"}],"lines":["a"],"losses":["b"],"is_replayed":true}}"#,
        r#"{"Cluster":{"Done":{"node":2,"incarnation":3}}}"#,
        r#"{"Tokens":"Done"}"#,
        r#"{"Fraud":"Closed"}"#,
        r#"{"Logins":"Stale"}"#,
        r#"{"Mail":{"Done":[3]}}"#,
        r#"{"Mail":"Full"}"#,
        r#"{"Messaging":"NoCredit"}"#,
    ] {
        check_outcome(outcome);
    }
    let ledger = r#""Done" "NoAccount" "Stranger" {"Elsewhere":null} {"Elsewhere":0}"#;
    ledger.split(' ').for_each(|outcome| check_outcome(&format!(r#"{{"Money":{outcome}}}"#)));
    let stale = r#""Founded" "Unfounded" "Moved" {"NameTaken":"n"} {"Unknown":2} {"Incarnation":2} {"Fenced":2}
        {"Owns":[2,3]} {"Full":4} {"Malformed":"m"} {"Steps":5}"#;
    stale.split_whitespace().for_each(|why| check_outcome(&format!(r#"{{"Cluster":{{"Stale":{why}}}}}"#)));
    let errors = r#""Busy" "Pending" {"NotLeader":"n"} {"Write":"w"} {"Membership":"m"} {"Fault":"f"}
        {"Moved":{"expected":1,"found":2}} {"NoRevision":{"asked":1,"oldest":2,"newest":3}}
        {"Edit":[{"code":"InUse",WHAT,"row":"r","field":"f","edit":0}]}
        {"Refused":[{"Written":{PLACE,WHAT}},{"Cell":{PLACE,"column":2,"header":"h",WHAT}},{"Row":{"key":KEY,WHAT}}]}"#;
    for error in errors.split_whitespace() {
        assert_compatible::<Result<ReplyFromLeader, TableStoreError>>(&expand(&format!(r#"{{"Err":{error}}}"#)), "");
    }
}

#[test]
fn leader_gets_protobuf_from_protocol_16() {
    let again =
        |protocol| write_message(&LeaderRequestFrame::Again { id: ID }, RpcKind::Forward.encoding(protocol)).unwrap();
    assert_eq!(again(15), "\x01\0\0\0\x29{\"Again\":{\"id\":{\"process\":1,\"number\":2}}}");
    assert_eq!(*again(16), [2, 0x0a, 11, 0x09, 1, 0, 0, 0, 0, 0, 0, 0, 0x10, 2, 0x1a, 0]);
}

#[test]
fn edit_for_an_unknown_audience_is_rejected() {
    let operation = Some(proto::leader_request::Operation::Edit(proto::EditRows::default()));
    let request = proto::LeaderRequest { id: Some(proto::LeaderRequestId::default()), operation };
    assert!(read(proto::FrameBody::to_body(&request)).unwrap_err().to_string().contains("audience"));
}

#[test]
fn long_request_is_reassembled_in_both_encodings() {
    let ask = LeaderOp::Stage { import: ID, piece: 0, body: vec![7; 2 * MAX_REQUEST_PART_BYTES].into() };
    for encoding in [BodyEncoding::Legacy, BodyEncoding::Protobuf] {
        let Ok(EncodedRequest::Parts(messages)) = EncodedRequest::write(ID, &ask, encoding) else { panic!("one part") };
        let parts = RequestAssembler::default();
        let whole = messages.into_iter().find_map(|message| {
            assert_eq!(BodyEncoding::of(&message), encoding);
            let Ok(LeaderRequestFrame::Part { id, number, of, data }) = read_message(message) else {
                panic!("no part")
            };
            parts.take(id, number, of, &data).unwrap()
        });
        assert_eq!(read(whole.unwrap()).unwrap().1.body(), ask.body());
    }
}
