//! Quota requests and replies as the messages of `trunks.proto`.

use super::{Amount, Notice, Refusal, Reply, Request, Term};
use proto::quota_notice::Content;
use proto::{Convert, QuotaDecision, QuotaNotice, QuotaQuery};

proto::convert!(Amount, QuotaAmount);
proto::convert!(Reply, QuotaReply);
proto::convert!(Request, QuotaRequest);
proto::convert!(Term, QuotaTerm);
proto::convert_enum!(Refusal, QuotaRefusal { Channels, Rate, Leader, Crowded });
proto::convert_required!(Notice, QuotaNotice);

impl Convert<QuotaNotice> for Notice {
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
                granted: Convert::from_wire(granted)?,
                short: Convert::from_wire(short)?,
                round,
                over,
            },
            Content::Wait(sequence) => Self::Wait { sequence },
            Content::Query(QuotaQuery { round, recall, over }) => Self::Ask { round, recall, over },
        })
    }
}
