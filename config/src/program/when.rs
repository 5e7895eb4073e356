//! Dates, times and blocks, as users write them.

use super::terminal::in_quotes;
use crate::date;
use conclave_protocol::past::Moment;
use conclave_protocol::types::{Sequence, Timestamp};
use jiff::civil::{Date, DateTime};
use jiff::tz::{AmbiguousOffset, TimeZone};
use std::fmt;

const SPELLINGS: &str = "write a month as 2026-12, a day as 2026-12-31, a time as 2026-12-31T17:00, a block as block:N, or now";

/// A month, a day, a time or a block. Each is a span that has a start and an end.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[doc(hidden)]
pub enum When {
    /// The present, or the end of an archive.
    Now,
    /// The block at this height.
    Block(Sequence),
    /// A month in the reader's zone, by its first day.
    Month(Date),
    /// A day in the reader's zone.
    Day(Date),
    /// A time in the reader's zone.
    Local(DateTime),
    /// A time with its own offset.
    Instant(jiff::Timestamp),
}

/// The zone in which dates are read and times are shown.
#[derive(Clone, Debug)]
pub struct Zone(TimeZone);

impl When {
    /// Reads what a user has typed.
    ///
    /// # Errors
    /// With the right spelling, if the text could mean several things or nothing.
    pub fn parse(text: &str) -> Result<Self, String> {
        let text = text.trim().to_ascii_uppercase();
        if text == "NOW" {
            return Ok(Self::Now);
        }
        if let Some(height) = text.strip_prefix("BLOCK:") {
            let height = height.parse().ok().filter(|it| (1..1 << 62).contains(it));
            return height
                .map(|it| Self::Block(Sequence(it)))
                .ok_or_else(|| "a block has a number from 1 on, as in block:440107".to_owned());
        }
        if is_number(&text) {
            return Err(format!("a number could mean several things; {SPELLINGS}"));
        }
        // The library would pass over a zone in brackets, and over what follows a day.
        let parsed = match text.split_once(['T', ' ']) {
            _ if text.contains('[') => return Err("name the time zone with --zone".to_owned()),
            Some(_) => text.parse().map(Self::Instant).or_else(|_| text.parse().map(Self::Local)),
            None => text
                .parse()
                .map(Self::Day)
                .or_else(|_| format!("{text}-01").parse().map(Self::Month)),
        };
        parsed.map_err(|_| respelled(&text).unwrap_or_else(|| SPELLINGS.to_owned()))
    }

    /// The moment after all that belongs to it.
    ///
    /// # Errors
    /// If the zone's clocks skip or repeat that time, or it is too far away.
    pub fn end(self, zone: &Zone) -> Result<Moment, String> {
        Ok(match self {
            Self::Now => Moment::Now,
            Self::Block(height) => Moment::After(height),
            Self::Month(first) => Self::Day(first.last_of_month()).end(zone)?,
            Self::Day(day) => {
                Self::Day(day.tomorrow().map_err(|_| out_of_range(self))?).start(zone)?
            }
            Self::Local(time) => Self::Instant(zone.instant(time)?).end(zone)?,
            Self::Instant(time) => before(time.as_millisecond() + 1),
        })
    }

    /// The moment before all that belongs to it.
    ///
    /// # Errors
    /// As [`Self::end`].
    pub fn start(self, zone: &Zone) -> Result<Moment, String> {
        Ok(match self {
            Self::Now => Moment::Now,
            Self::Block(height) => Moment::After(height.minus(1)),
            Self::Month(day) | Self::Day(day) => {
                // Where the clocks skip midnight, this is the first instant after the gap.
                let start =
                    day.to_zoned_datetime(zone.0.clone()).map_err(|_| out_of_range(self))?;
                before(start.timestamp().as_millisecond())
            }
            Self::Local(time) => Self::Instant(zone.instant(time)?).start(zone)?,
            Self::Instant(time) => before(time.as_millisecond()),
        })
    }
}

impl fmt::Display for When {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Now => f.write_str("now"),
            Self::Block(height) => write!(f, "block:{height}"),
            Self::Month(first) => write!(f, "{:04}-{:02}", first.year(), first.month()),
            Self::Day(day) => day.fmt(f),
            Self::Local(time) => time.fmt(f),
            Self::Instant(time) => time.fmt(f),
        }
    }
}

impl Default for Zone {
    fn default() -> Self {
        Self(TimeZone::UTC)
    }
}

impl Zone {
    /// The zone with this name in the IANA database.
    ///
    /// # Errors
    /// If there is none.
    pub fn parse(name: &str) -> Result<Self, String> {
        let found = TimeZone::get(name.trim()).ok().filter(|it| !it.is_unknown());
        found.map(Self).ok_or_else(|| {
            format!(
                "{} is no time zone; name one such as Europe/Berlin, America/New_York or UTC",
                in_quotes('\'', name, 60)
            )
        })
    }

    /// A ledger's time in RFC 3339, with this zone's offset.
    #[must_use]
    pub fn show(&self, time: Timestamp) -> String {
        let instant =
            i64::try_from(time.0).ok().and_then(|it| jiff::Timestamp::from_millisecond(it).ok());
        match instant.map(|it| (it, self.0.to_offset(it))) {
            Some((instant, offset)) if !offset.is_zero() => {
                format!("{:.3}", instant.display_with_offset(offset))
            }
            Some(_) | None => date(time),
        }
    }

    fn instant(&self, time: DateTime) -> Result<jiff::Timestamp, String> {
        let (found, name) =
            (self.0.to_ambiguous_timestamp(time), self.0.iana_name().unwrap_or("UTC"));
        let spelled = |offset: jiff::tz::Offset| {
            offset
                .to_timestamp(time)
                .map(|it| it.display_with_offset(offset).to_string())
                .unwrap_or_default()
        };
        match found.offset() {
            AmbiguousOffset::Unambiguous { .. } => {
                found.unambiguous().map_err(|_| out_of_range(When::Local(time)))
            }
            AmbiguousOffset::Gap { .. } => {
                Err(format!("{time} does not occur in {name}, whose clocks skip it"))
            }
            AmbiguousOffset::Fold { before, after } => Err(format!(
                "{time} occurs twice in {name}; write {} or {}",
                spelled(before),
                spelled(after)
            )),
        }
    }
}

fn is_number(text: &str) -> bool {
    !text.is_empty() && text.bytes().all(|it| it.is_ascii_digit())
}

fn before(millisecond: i64) -> Moment {
    Moment::Before(Timestamp(millisecond.try_into().unwrap_or(0)))
}

fn out_of_range(when: When) -> String {
    format!("{when} is too far away; `now` stands for the present")
}

/// The advice for a day in another country's spelling.
fn respelled(text: &str) -> Option<String> {
    let parts = Vec::from_iter(text.split([' ', 'T']).next()?.split(['/', '.', '-']));
    let [first, second, third] = parts[..] else { return None };
    if !parts.iter().all(|it| is_number(it)) {
        return None;
    }
    let day = |year: &str, month: &str, day: &str| {
        Date::new(
            year.parse().ok().filter(|_| year.len() == 4)?,
            month.parse().ok()?,
            day.parse().ok()?,
        )
        .ok()
    };
    let mut days = Vec::from_iter(
        [day(first, second, third), day(third, second, first), day(third, first, second)]
            .into_iter()
            .flatten(),
    );
    days.dedup();
    match days[..] {
        [] if first.len() == 4 || third.len() == 4 => {
            Some("the calendar has no such day".to_owned())
        }
        [day] if !text.starts_with(&day.to_string()) => Some(format!("write the day as {day}")),
        [one, other] => {
            Some(format!("the order of day and month is ambiguous; write {one} or {other}"))
        }
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The start and the end in UTC, or the refusal.
    fn span(text: &str, zone: &str) -> String {
        let shown = |moment| {
            if let Moment::Before(time) = moment { date(time) } else { format!("{moment:?}") }
        };
        let span = When::parse(text).and_then(|when| {
            let zone = Zone::parse(zone)?;
            let [start, end] = [when.start(&zone), when.end(&zone)].map(|it| it.map(shown));
            Ok(format!("{} {}", start?, end?))
        });
        span.unwrap_or_else(|why| why)
    }

    #[test]
    fn a_month_or_a_day_is_whole_in_its_zone_and_a_time_includes_its_millisecond() {
        for (text, zone, expected) in [
            ("2026-12-31", "UTC", "2026-12-31T00:00:00.000Z 2027-01-01T00:00:00.000Z"),
            ("2028-02", "Europe/Berlin", "2028-01-31T23:00:00.000Z 2028-02-29T23:00:00.000Z"),
            (" 2026-03-29 ", "europe/berlin", "2026-03-28T23:00:00.000Z 2026-03-29T22:00:00.000Z"),
            (
                "2018-11-04",
                "America/Sao_Paulo",
                "2018-11-04T03:00:00.000Z 2018-11-05T02:00:00.000Z",
            ),
            (
                "2026-12-31 17:00",
                "Asia/Kolkata",
                "2026-12-31T11:30:00.000Z 2026-12-31T11:30:00.001Z",
            ),
            (
                "2026-12-31t17:00:00.5-05:00",
                "Asia/Kolkata",
                "2026-12-31T22:00:00.500Z 2026-12-31T22:00:00.501Z",
            ),
            ("1900-01-01", "UTC", "1970-01-01T00:00:00.000Z 1970-01-01T00:00:00.000Z"),
        ] {
            assert_eq!(span(text, zone), expected);
        }
        assert_eq!(When::parse("Block:7"), Ok(When::Block(Sequence(7))));
    }

    #[test]
    fn what_could_mean_two_things_is_refused_with_its_spelling() {
        for (text, zone, expected) in [
            ("01/02/2026", "UTC", "write 2026-02-01 or 2026-01-02"),
            ("31.12.2026", "UTC", "write the day as 2026-12-31"),
            ("2026-3-1", "UTC", "write the day as 2026-03-01"),
            ("2026-02-30", "UTC", "no such day"),
            ("20261231", "UTC", "a number could mean"),
            ("2026-13", "UTC", SPELLINGS),
            ("03/2026", "UTC", SPELLINGS),
            ("2026-12-31T25:00", "UTC", SPELLINGS),
            ("2026-12-31+01:00", "UTC", SPELLINGS),
            ("2026-12-31T17:00[Asia/Tokyo]", "UTC", "--zone"),
            ("block:0", "UTC", "from 1 on"),
            ("9999-12-31", "UTC", "too far away"),
            ("2026-03-29T02:30", "Europe/Berlin", "does not occur"),
            (
                "2026-10-25T02:30",
                "Europe/Berlin",
                "write 2026-10-25T02:30:00+02:00 or 2026-10-25T02:30:00+01:00",
            ),
            ("2026-12-31", "Berlin", "is no time zone"),
        ] {
            assert!(span(text, zone).contains(expected), "{text}: {}", span(text, zone));
        }
    }

    #[test]
    fn a_time_is_shown_with_the_offset_of_its_day() {
        let (berlin, july) = (Zone::parse("Europe/Berlin").unwrap(), Timestamp(1_782_900_000_125));
        assert_eq!(berlin.show(july), "2026-07-01T12:00:00.125+02:00");
        assert_eq!(Zone::default().show(july), "2026-07-01T10:00:00.125Z");
        assert_eq!(berlin.show(Timestamp(u64::MAX)), date(Timestamp(u64::MAX)));
    }
}
