//! The CDR files of common switches are read without column options.

use crate::rate_sheets::Options;
use importer::{Calls, ImportOptions, PartnerCallList, ReadOptions, date};
use std::path::Path;

fn read(reader: Calls, text: &str, options: Options<'_>) -> PartnerCallList {
    let mut profile = ImportOptions::default();
    for (option, value) in [("timezone", "UTC")].iter().chain(options) {
        profile.set(option, value).expect("a valid option");
    }
    let mut reader = reader.with(ReadOptions { profile, ..ReadOptions::default() });
    reader.feed(text.replace('~', "2026-12-14 10:00:").as_bytes());
    reader.finish().expect(text)
}

/// The calls of a switch's file, as `account>vendor caller>called second+milliseconds`. In `text`, `~` is a minute.
fn simulated(text: &str, options: Options<'_>) -> Vec<String> {
    let list = read(Calls::of_switch(Path::new("c.csv")), text, options);
    assert_eq!(list.calls.len(), list.parties.len());
    let minute = date("2026-12-14T10:00:00Z").expect("a time");
    let mut lines = Vec::new();
    for (call, parties) in list.calls.iter().zip(&list.parties) {
        let second = (call.time.0 - minute.0) / 1_000;
        let numbers = format!("{}>{}", call.caller, call.called);
        lines.push(format!("{}>{} {numbers} {second}+{}", parties.account, parties.vendor, call.duration_ms));
    }
    lines
}

fn of_partner(text: &str) -> PartnerCallList {
    read(Calls::new(Path::new("c.csv")), text, &[])
}

const ASTERISK: &str = "\
    acme,4930,5255,carrier,\"\"\"A\"\" <49>\",SIP/in-01,PJSIP/alpha-1-02,Dial,x,~00,~07,~17,17,10,ANSWERED,BILLING\n\
    acme,4930,5256,out,4930,PJSIP/in-03,,Dial,x,~20,,~25,5,0,NO ANSWER,DOCUMENTATION\n\
    ,4930,s,menu,4930,PJSIP/in-04,,Playback,x,~30,~30,~35,5,5,ANSWERED,DOCUMENTATION\n\
    ,4931,5257,out,4931,SIP/bolt-05,Local/1@x-06;1,Dial,x,~40,~41,~45,5,4,ANSWERED,DOCUMENTATION,1797.5,note\n";

#[test]
fn asterisk_files_need_no_options() {
    assert_eq!(simulated(ASTERISK, &[]), ["acme>alpha-1 4930>5255 0+10000", "bolt> 4931>5257 40+4000"]);
    assert_eq!(simulated(&ASTERISK.replace(',', "\t"), &[]), simulated(ASTERISK, &[]));
    let list = of_partner(ASTERISK);
    assert_eq!((list.calls.len(), list.unanswered), (2, 1));
    assert_eq!(Some(list.calls[0].time), date("2026-12-14T10:00:07Z"));
    assert!(list.report.notes.concat().contains("not to a number: 1"), "{:?}", list.report.notes);
    let custom = "Ann,4930,5255,out,SIP/in-01,SIP/alpha-02,Dial,x,~00,~07,~17,17,10,ANSWERED,BILLING,acme,1797.1,,3\n";
    assert_eq!(simulated(custom, &[]), ["acme>alpha 4930>5255 0+10000"]);
}

#[test]
fn mapped_columns_take_precedence_over_a_layout() {
    let options = ["6=account", "3=called", "11=answer", "13=duration"].map(|value| ("column", value));
    let answered = ASTERISK.lines().next().expect("a line");
    assert_eq!(simulated(answered, &options), ["in>alpha-1 4930>5255 7+17000"]);
    assert_eq!(simulated(ASTERISK, &[("ignore_column", "7")])[0], "acme> 4930>5255 0+10000");
}

#[test]
fn freeswitch_files_need_no_options() {
    let text = "Ann,4930,5255,public,~00,~07,~17,17,10,NORMAL_CLEARING,a,b,acme,PCMA,PCMA\n\
                Ann,4930,5256,public,~20,~21,~25,5,4,NORMAL_CLEARING,c,d,,PCMA,PCMA\n";
    assert_eq!(simulated(text, &[]), ["acme> 4930>5255 0+10000", "(empty)> 4930>5256 20+4000"]);
}

#[test]
fn invites_and_byes_are_paired_in_any_order() {
    let header = "id,method,from_tag,to_tag,callid,sip_code,sip_reason,time,src_user,src_ip,dst_ouser,dst_user";
    let mut lines = [
        "1,INVITE,f,t,a,200,OK,~07,4930,192.0.2.1,5255,995255",
        "2,INVITE,f,t,b,486,Busy,~08,4930,192.0.2.1,5256,995256",
        "3,INVITE,t,f,a,200,OK,~09,5255,192.0.2.9,4930,4930",
        "4,INVITE,f,t,c,200,OK,~10,4930,192.0.2.1,5257,995257",
        "5,BYE,t,f,a,200,OK,~17,5255,192.0.2.9,,",
        "6,BYE,f,t,a,481,Gone,~18,4930,192.0.2.1,5255,5255",
        "7,BYE,f,t,earlier,200,OK,~19,4930,192.0.2.1,5255,5255",
        "8,MESSAGE,f,t,d,200,OK,~20,4930,192.0.2.1,5255,5255",
    ];
    for _ in 0..2 {
        let text = format!("{header}\n{}\n", lines.join("\n"));
        assert_eq!(simulated(&text, &[]), ["192.0.2.1> 4930>5255 7+10000"]);
        assert_eq!(simulated(&text, &[("column", "src_user=account")]), ["4930> >5255 7+10000"]);
        assert!(of_partner(&text).report.notes.concat().contains("no BYE for them: 1"));
        lines.reverse();
    }
}

#[test]
fn accounting_tables_with_durations_need_no_options() {
    let opensips = "method,callid,sip_code,time,duration,ms_duration,setuptime,created,caller_id,callee_id,customer\n\
                    INVITE,a,200,~07,10,9500,7,~00,4930,5255,acme\nINVITE,b,200,~20,0,0,1,NULL,4930,5256,acme\n\
                    BYE,b,200,~24,0,0,0,NULL,,,\n";
    assert_eq!(simulated(opensips, &[]), ["acme> 4930>5255 7+10000", "acme> 4930>5256 20+4000"]);
    let acc_cdrs = "id,start_time,end_time,duration,src_user,dst_user\n1,~07,~17,10.250,acme,5255\n\
                    2,1797242420.125,1797242424.125,4.000,acme,5256\n";
    assert_eq!(simulated(acc_cdrs, &[]), ["acme> >5255 7+10250", "acme> >5256 20+4000"]);
    let cdrs = "src_username,dst_username,call_start_time,duration,sip_call_id,cost\nacme,5255,~07,10,a,0\n";
    assert_eq!(simulated(cdrs, &[]), ["acme> >5255 7+10000"]);
}

#[test]
fn magnusbilling_is_simulated_with_the_real_duration_and_reconciled_with_the_billed_one() {
    for header in [
        "Date;Sip user;CallerID;Number;Duration;Real duration;Username;Trunk;Buy price;Sell price",
        "starttime;src;callerid;calledstation;sessiontime;real_sessiontime;id_user;id_trunk;buycost;sessionbill",
    ] {
        let text = format!("{header}\n~07;100;4930;5255;60;10;acme;alpha;0.001000;0.012000\n");
        assert_eq!(simulated(&text, &[]), ["acme>alpha 4930>5255 7+10000"]);
        assert_eq!(read(Calls::of_switch(Path::new("c.csv")), &text, &[]).parties[0].cost, Some(1_000));
        let call = &of_partner(&text).calls[0];
        assert_eq!((call.duration_ms, call.amount), (60_000, Some(12_000)));
    }
}

#[test]
fn unused_columns_of_any_file_need_no_options() {
    let options = ["2=account", "3=called", "4=start", "6=duration"].map(|value| ("column", value));
    assert_eq!(simulated("x,acme,5255,~07,y,10,z\n", &options), ["acme> >5255 7+10000"]);
    let text = "customer,src,cli,dst,start,,duration\nacme,100,4930,5255,~07,x,10\n";
    assert_eq!(simulated(text, &[]), ["acme> 100>5255 7+10000"]);
    assert_eq!(simulated(text, &[("column", "cli=caller")]), ["acme> 4930>5255 7+10000"]);
}
