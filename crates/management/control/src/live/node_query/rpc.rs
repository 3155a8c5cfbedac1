//! Maps each query and its reply to a gRPC method in `proto/tandem/v1`.

use super::{CdrFileQuery, CdrWithCursor, NodeQuery, NodeReply, Page};
use bytes::Bytes;
use proto::{GrpcMethod, Reply, Request, WireConvert};

/// Converts between an enum and the messages of all methods. A variant either has the fields of its message
/// (`by_field`), has one field that converts to the message (`whole`), or has no message (`except`).
macro_rules! messages {
    (
        $type:ident = $any:ident
        by_field { $($variant:ident { $($field:ident),* } = $method:ident($message:ident),)* }
        whole { $($whole:ident[$only:tt] = $whole_method:ident,)* }
        except { $($other:ident),* }
    ) => {
        impl $type {
            /// The gRPC message; `None` if there is none.
            pub(crate) fn into_message(self) -> Option<$any> {
                Some(match self {
                    $(Self::$variant { $($field),* } => {
                        $any::$method(proto::$message { $($field: WireConvert::into_wire($field)),* })
                    })*
                    $(Self::$whole { $only: value } => $any::$whole_method(WireConvert::into_wire(value)),)*
                    $(Self::$other { .. })|* => return None,
                })
            }

            /// Decodes the message of a method; `None` if it is malformed.
            #[allow(clippy::init_numbered_fields, reason = "one syntax for named and numbered fields")]
            pub(crate) fn decode(method: GrpcMethod, bytes: Bytes) -> Option<Self> {
                Some(match $any::decode(method, bytes)? {
                    $($any::$method(proto::$message { $($field),* }) => {
                        Self::$variant { $($field: WireConvert::from_wire($field)?),* }
                    })*
                    $($any::$whole_method(message) => Self::$whole { $only: WireConvert::from_wire(message)? },)*
                })
            }
        }
    };
}

messages! {
    NodeQuery = Request
    by_field {
        Node {} = GetNode(GetNodeRequest),
        Actors {} = ListActors(ListActorsRequest),
        Diagnose { is_report, open } = Diagnose(DiagnoseRequest),
        Diagnostics { is_metrics } = GetDiagnostics(GetDiagnosticsRequest),
        TraceRegistration { name } = TraceRegistration(TraceRegistrationRequest),
        Rejections {} = ListRejections(ListRejectionsRequest),
        Calls { trunk, account, call_id, after, limit } = ListCalls(ListCallsRequest),
        Call { id, messages } = GetCall(GetCallRequest),
        Hangup { id } = HangUp(HangUpRequest),
        Unbilled { accounts } = GetUnbilled(GetUnbilledRequest),
        Trunks { after } = ListTrunks(ListTrunksRequest),
        Registrations { account, after, limit } = ListRegistrations(ListRegistrationsRequest),
        Registered { aors } = FindRegistered(FindRegisteredRequest),
        Unregister { aor } = Unregister(UnregisterRequest),
        Records { which, limit } = ListCdrs(ListCdrsRequest),
        ReplayRejected { sink, skip } = ReplayRejected(ReplayRejectedRequest),
        Settings {} = GetSettings(GetSettingsRequest),
        Posted {} = GetPosted(GetPostedRequest),
        Inventories { of } = GetInventories(GetInventoriesRequest),
        RecordingDigests { calls } = DigestRecordings(DigestRecordingsRequest),
        Leave {} = HandOverCdrs(HandOverCdrsRequest),
        Deliveries { filter } = ListDeliveries(ListDeliveriesRequest),
        Fraud { node, activity } = ReportActivity(ReportActivityRequest),
        RecordingNames { call, after } = ListRecording(ListRecordingRequest),
        ReadRecording { call, name } = ReadRecording(ReadRecordingRequest),
        StoreRecording { call, name, content } = StoreRecording(StoreRecordingRequest),
        PauseRecording { call, paused, account } = PauseRecording(PauseRecordingRequest),
    }
    whole {
        Mirror[0] = UpdateMirror,
        PlaceCall[0] = PlaceCall,
        ControlCall[0] = ControlCall,
        Events[request] = PollEvents,
        History[0] = AccessHistory,
    }
    except { LegacyHistory }
}

messages! {
    NodeReply = Reply
    by_field {
        Node { node } = GetNode(GetNodeReply),
        Actors { actors } = ListActors(ListActorsReply),
        Diagnostics { text } = GetDiagnostics(GetDiagnosticsReply),
        TraceRegistration { steps } = TraceRegistration(TraceRegistrationReply),
        Call { call } = GetCall(GetCallReply),
        Hangup { found } = HangUp(HangUpReply),
        Unbilled { accounts } = GetUnbilled(GetUnbilledReply),
        Registered { aors } = FindRegistered(FindRegisteredReply),
        Unregistered { found } = Unregister(UnregisterReply),
        Posted { written, posted } = GetPosted(GetPostedReply),
        Inventories { inventories } = GetInventories(GetInventoriesReply),
        RecordingDigests { digests } = DigestRecordings(DigestRecordingsReply),
        Mirror { newest } = UpdateMirror(UpdateMirrorReply),
        ReplayRejected { delivered, rejected, reason, more } = ReplayRejected(ReplayRejectedReply),
        Leave { ready } = HandOverCdrs(HandOverCdrsReply),
        Fraud {} = ReportActivity(ReportActivityReply),
        ReadRecording { content } = ReadRecording(ReadRecordingReply),
        StoreRecording {} = StoreRecording(StoreRecordingReply),
        PauseRecording { outcome } = PauseRecording(PauseRecordingReply),
    }
    whole {
        Diagnosis[0] = Diagnose,
        Rejections[0] = ListRejections,
        Calls[0] = ListCalls,
        Settings[0] = GetSettings,
        Trunks[0] = ListTrunks,
        Registrations[0] = ListRegistrations,
        Records[0] = ListCdrs,
        PlaceCall[0] = PlaceCall,
        ControlCall[0] = ControlCall,
        Events[reply] = PollEvents,
        Deliveries[0] = ListDeliveries,
        History[0] = AccessHistory,
        RecordingNames[0] = ListRecording,
    }
    except { LegacyHistory, Refused }
}

proto::convert!(Page<api::Call>, ListCallsReply);
proto::convert!(Page<api::Delivery>, ListDeliveriesReply);
proto::convert!(Page<api::Registration>, ListRegistrationsReply);
proto::convert!(Page<api::RejectedSource>, ListRejectionsReply);
proto::convert!(Page<api::Trunk>, ListTrunksReply);
proto::convert!(Page<CdrWithCursor>, ListCdrsReply);
proto::convert!(Page<String>, ListRecordingReply);
proto::convert!(CdrWithCursor, ListedCdr);
proto::convert!(CdrFileQuery, CdrFileFilter);
