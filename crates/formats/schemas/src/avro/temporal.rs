//! The logical types for dates and times: an `int` or a `long` that counts units since 1970 or since midnight.

use crate::fault::Fault;
use crate::json::Json;
use highwater_types::moment::Moment;

use crate::moment::{DAY_NANOS, to_rfc_3339};

const DAYS: i64 = DAY_NANOS as i64;
const MILLIS: i64 = 1_000_000;
const MICROS: i64 = 1000;

#[derive(Clone, Copy)]
pub(super) struct Temporal {
    kind: Kind,
    unit_nanos: i64,
}

#[derive(Clone, Copy)]
enum Kind {
    Date,
    TimeOfDay,
    Instant,
    /// A date and a time without a zone.
    Local,
}

impl Temporal {
    /// Debezium names its types only in `connect.name`. A logical type on the wrong primitive counts as none.
    pub(super) fn of_schema(json: Json<'_>, primitive: &str) -> Option<Self> {
        let name = json.get("logicalType").or_else(|| json.get("connect.name"))?.as_str()?;
        let (kind, unit_nanos) = match (primitive, &*name) {
            ("int", "date" | "io.debezium.time.Date") => (Kind::Date, DAYS),
            ("int", "time-millis" | "io.debezium.time.Time") => (Kind::TimeOfDay, MILLIS),
            ("long", "time-micros" | "io.debezium.time.MicroTime") => (Kind::TimeOfDay, MICROS),
            ("long", "io.debezium.time.NanoTime") => (Kind::TimeOfDay, 1),
            ("long", "timestamp-millis") => (Kind::Instant, MILLIS),
            ("long", "timestamp-micros") => (Kind::Instant, MICROS),
            ("long", "timestamp-nanos") => (Kind::Instant, 1),
            ("long", "local-timestamp-millis" | "io.debezium.time.Timestamp") => (Kind::Local, MILLIS),
            ("long", "local-timestamp-micros" | "io.debezium.time.MicroTimestamp") => (Kind::Local, MICROS),
            ("long", "local-timestamp-nanos" | "io.debezium.time.NanoTimestamp") => (Kind::Local, 1),
            _ => return None,
        };
        Some(Self { kind, unit_nanos })
    }

    /// Returns `None` for a number that is no date of the years 1 to 9999, or no time of day.
    pub(super) fn to_text(self, units: i64) -> Option<String> {
        let nanos = i128::from(units) * i128::from(self.unit_nanos);
        let whole = to_rfc_3339(nanos)?;
        let local = whole.trim_end_matches('Z');
        let (date, time) = local.split_once('T')?;
        let text = match self.kind {
            Kind::Date => date,
            Kind::TimeOfDay => (0..DAY_NANOS).contains(&nanos).then_some(time)?,
            Kind::Instant => &whole,
            Kind::Local => local,
        };
        Some(text.to_owned())
    }

    /// Never rounds, and never drops a zone.
    pub(super) fn to_units(self, json: Json<'_>) -> Result<i64, Fault> {
        let (example, has_date, allows_zone) = match self.kind {
            Kind::Date => ("2026-05-01", true, false),
            Kind::TimeOfDay => ("12:00:00", false, false),
            Kind::Instant => ("2026-05-01T12:00:00Z", true, true),
            Kind::Local => ("2026-05-01T12:00:00", true, false),
        };
        let moment = json.as_str().and_then(|text| Moment::parse(&text));
        let moment = moment
            .filter(|moment| moment.has_date == has_date && (allows_zone || !moment.has_zone))
            .ok_or_else(|| {
            Fault::new(format!("expected a text such as \"{example}\", or a number, found {json}"))
        })?;
        if moment.start_nanos % i128::from(self.unit_nanos) != 0 {
            return Err(Fault::new(format!("{json} is more precise than its type: round it")));
        }
        i64::try_from(moment.start_nanos / i128::from(self.unit_nanos))
            .map_err(|_| Fault::new(format!("{json} is too far from 1970 for its type")))
    }
}
