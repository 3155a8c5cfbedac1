//! The ISUP that a node sends, as tshark decodes it.

use sip::dialog::Dialog;
use sip::{Message, MessageBuilder, Method, Name};
use sip_agent::sdp::{PCMU, audio};
use std::time::Duration;
use tests::capture::tshark;
use tests::datagram::{DatagramSocket, request};
use tests::page::Page;
use tests::tables::{CALLER, GATEWAY, PORT, Tables};
use tests::{Lab, Node, Tool};

const WAIT_TIMEOUT: Duration = Duration::from_secs(10);

/// Receives the next message that begins with `start`, and appends it to a pcap file of raw IPv4 packets.
fn next(socket: &DatagramSocket, start: &str, capture: &mut Vec<u8>) -> Message {
    let bytes = std::iter::from_fn(|| socket.receive(WAIT_TIMEOUT)).find(|bytes| bytes.starts_with(start.as_bytes()));
    let bytes = bytes.unwrap_or_else(|| panic!("no {start}"));
    let length = u16::try_from(bytes.len() + 28).expect("a datagram");
    capture.extend([0, 0, length, length].into_iter().map(u32::from).flat_map(u32::to_be_bytes));
    let headers = [0x4500, length, 0, 0, 0x4011, 0, 0x7f00, 1, 0x7f00, 2, 5060, 5060, length - 20, 0];
    capture.extend(headers.into_iter().flat_map(u16::to_be_bytes));
    capture.extend(&bytes);
    Message::parse(bytes.into()).expect("a SIP message")
}

/// An INVITE of a forwarded call, whose ISUP is a variant that the node replaces with its own.
fn invite(node: &Node<'_>, caller: &DatagramSocket) -> Vec<u8> {
    let head = request("INVITE", &node.sip(), caller.address(), "sip-i").replace("441234", "+4930123456");
    let sdp = audio((caller.address().ip(), 4000).into(), PCMU);
    let body = format!(
        "--b\r\nContent-Type: application/sdp\r\n\r\n{sdp}\r\n--b\r\nContent-Type: application/gtd\r\n\r\nIAM,\r\n--b--\r\n"
    );
    MessageBuilder::reopen(&Message::parse(head.into()).expect("valid"), &[])
        .header(Name::PAssertedIdentity, "<tel:+442071230001;cpc=payphone>")
        .header(Name::Diversion, "<tel:+4940654321>;reason=user-busy;privacy=full")
        .finish_with("multipart/mixed;boundary=b", body.as_bytes())
        .to_vec()
}

#[test]
fn tshark_decodes_the_isup_of_a_basic_call() {
    if !tests::has(Tool::Tshark) {
        return;
    }
    let lab = Lab::shared();
    let example =
        Page::read("partners/sip-i.md").blocks("Example")[0].replace("192.0.2.20", &lab.host(GATEWAY).to_string());
    let ingress = format!("ingress = {{ from = ['{}'], plan = 'retail' }}", lab.host(CALLER));
    let tables = Tables::default()
        .with(&format!("[[trunk]]\nname = 'in'\nisup = 'generate'\n{ingress}"))
        .with(&example)
        .plan("retail", &["wholesale"]);
    let node = Node::start(&lab, &tables);
    let [caller, callee] = [CALLER, GATEWAY].map(|host| DatagramSocket::bind(&lab, host, PORT));
    let mut capture: Vec<u8> =
        [0xa1b2_c3d4, 0x0002_0004, 0, 0, 65_535, 228].into_iter().flat_map(u32::to_be_bytes).collect();

    caller.send(&node.sip(), &invite(&node, &caller));
    let sent = next(&callee, "INVITE", &mut capture);
    let sdp = audio((callee.address().ip(), 4000).into(), PCMU);
    let [.., answer] = [183, 180, 200].map(|code| {
        let response = MessageBuilder::response(&sent, code, None, "t")
            .header(Name::Contact, format!("<sip:{}>", callee.address()));
        callee.send(&node.sip(), &response.finish_with("application/sdp", sdp.as_bytes()));
        next(&caller, &format!("SIP/2.0 {code}"), &mut capture)
    });
    let via = |socket: &DatagramSocket| format!("SIP/2.0/UDP {};branch=z9hG4bKlast", socket.address());
    let ack = MessageBuilder::request(Method::Ack, answer.contact().expect("a Contact").uri)
        .header(Name::Via, via(&caller))
        .header(Name::MaxForwards, 70)
        .copy(&answer, &[Name::From, Name::To, Name::CallId])
        .header(Name::CSeq, "1 ACK");
    caller.send(&node.sip(), &ack.finish());
    let bye = Dialog::uas(&sent, "t").expect("a dialog").request(Method::Bye, via(&callee), None, 70);
    let bye = bye.header(Name::Reason, "Q.850;cause=31").finish_with("application/isup", b"\x0c\x02\x00\x02\x80\x90");
    callee.send(&node.sip(), &bye);
    next(&caller, "BYE", &mut capture);
    next(&callee, "SIP/2.0 200", &mut capture);

    let file = lab.path("sip-i.pcap");
    std::fs::write(&file, capture).expect("writable");
    let conditions = [
        "isup.called == \"30123456\" && isup.called_party_nature_of_address_indicator == 3 && \
         isup.calling == \"442071230001\" && isup.calling_partys_category == 15 && \
         isup.generic_number == \"442071230000\" && isup.redirecting == \"40654321\" && \
         isup.redirection_reason == 1 && isup.address_presentation_restricted_indicator == 1 && sdp",
        "sip.Status-Code == 183 && isup.called_partys_status_indicator == 0 && isup.inband_information_ind == 1",
        "sip.Status-Code == 180 && isup.event_ind == 1",
        "sip.Status-Code == 200",
        "isup.cause_indicator == 31",
    ];
    let filter = format!("!_ws.malformed && (({}))", conditions.join(") || ("));
    // IAM, ACM, CPG, ANM, REL and RLC.
    assert_eq!(tshark(&file, &filter, &["isup.message_type"]).concat(), ["1", "6", "44", "9", "12", "16"]);
}
