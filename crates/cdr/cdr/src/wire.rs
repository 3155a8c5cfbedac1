//! Searches and totals as the messages of `history.proto`.
//!
//! A node ignores the fields that it does not know. A new condition must therefore not be sent to a node of an older
//! protocol version, which would return too many rows.

proto::convert!(crate::Filter, CdrFilter);
proto::convert!(crate::GroupTotals, TotalsGroup);
proto::convert!(crate::GroupKey, TotalsKey);
proto::convert!(crate::Measures, Measures);
proto::convert!(crate::SortPosition, CdrPosition);
proto::convert!(crate::Search, CdrSearch);
proto::convert!(crate::Totals, Totals);
proto::convert!(crate::TotalsQuery, TotalsQuery);
proto::convert_enum!(crate::Dimension, Dimension { Payer, IngressTrunk, Vendor, EgressTrunk, Destination, Currency });
proto::convert_enum!(crate::SortOrder, CdrOrder { Newest, Oldest });
proto::convert_enum!(crate::OutcomeFilter, CdrOutcome { Answered, Failed, Final });
proto::convert_enum!(crate::Period, Period { Hour, Day, Month });
proto::convert_with!(crate::Amount, i64, |amount| amount.0, |millionths| Some(Self(millionths)));
