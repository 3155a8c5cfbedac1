//! Quota requests and replies as the messages of `trunks.proto`.

use super::{
    CapacityRefusal, ChannelsAndCpsTokens, QuotaLeaderNotice, QuotaLeaderReply, QuotaLeaderTerm, QuotaMemberRequest,
};
use proto::quota_notice::Content;
use proto::{QuotaDecision, QuotaNotice, QuotaQuery, WireConvert};

proto::convert!(ChannelsAndCpsTokens, QuotaAmount);
proto::convert!(QuotaLeaderReply, QuotaReply);
proto::convert!(QuotaMemberRequest, QuotaRequest);
proto::convert!(QuotaLeaderTerm, QuotaTerm);
proto::convert_enum!(CapacityRefusal, QuotaRefusal { Channels, Rate, Leader, Crowded });
proto::convert_required!(QuotaLeaderNotice, QuotaNotice);

impl WireConvert<QuotaNotice> for QuotaLeaderNotice {
    fn into_wire(self) -> QuotaNotice {
        let content = match self {
            Self::Answer { sequence, granted, short, round, over } => Content::Decision(QuotaDecision {
                sequence,
                granted: granted.into_wire(),
                short: short.into_wire(),
                round,
                over,
            }),
            Self::Wait { sequence } => Content::Wait(sequence),
            Self::Ask { round, recall, over } => Content::Query(QuotaQuery { round, recall, over }),
        };
        QuotaNotice { content: Some(content) }
    }

    fn from_wire(wire: QuotaNotice) -> Option<Self> {
        Some(match wire.content? {
            Content::Decision(QuotaDecision { sequence, granted, short, round, over }) => Self::Answer {
                sequence,
                granted: WireConvert::from_wire(granted)?,
                short: WireConvert::from_wire(short)?,
                round,
                over,
            },
            Content::Wait(sequence) => Self::Wait { sequence },
            Content::Query(QuotaQuery { round, recall, over }) => Self::Ask { round, recall, over },
        })
    }
}
