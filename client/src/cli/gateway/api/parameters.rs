//! The parameters in a request's path and query.

use conclave_client_lib::text::shown;
use percent_encoding::percent_decode_str;
use std::fmt::Display;
use std::ops::RangeInclusive;
use std::str::FromStr;

use super::problem::{Problem, ProblemKind};
use crate::cli::common::disclosing::Labels;

/// The parameters of a query that no route has taken yet.
pub(super) struct Parameters<'a>(Vec<(&'a str, &'a str)>);

impl<'a> Parameters<'a> {
    pub(super) fn of(query: &'a str) -> Self {
        let pairs = query.split('&').filter(|pair| !pair.is_empty());
        Self(pairs.map(|pair| pair.split_once('=').unwrap_or((pair, ""))).collect())
    }

    pub(super) fn has(&self, name: &str) -> bool {
        self.0.iter().any(|(found, _)| *found == name)
    }

    pub(super) fn key(&mut self) -> Result<Vec<u8>, Problem> {
        let key = self.bytes("key").filter(|key| !key.is_empty());
        key.ok_or_else(|| ProblemKind::Malformed.because("the parameter key is missing"))
    }

    /// The parameter `key` or `prefix`, and whether it is the second.
    pub(super) fn key_or_prefix(&mut self) -> Result<(Vec<u8>, bool), Problem> {
        match (self.bytes("key"), self.bytes("prefix")) {
            (Some(key), None) => Ok((key, false)),
            (None, Some(prefix)) => Ok((prefix, true)),
            _ => Err(ProblemKind::Malformed
                .because("give either the parameter key or the parameter prefix")),
        }
    }

    /// A key or a prefix may have any bytes.
    pub(super) fn bytes(&mut self, name: &str) -> Option<Vec<u8>> {
        Some(percent_decode_str(&self.take(name)?.replace('+', " ")).collect())
    }

    /// A parameter in which `+` stands for itself, as in an offset from UTC. `parse` says what is wrong with it.
    pub(super) fn literal<T>(
        &mut self,
        name: &str,
        parse: fn(&str) -> Result<T, String>,
    ) -> Result<Option<T>, Problem> {
        let parsed =
            self.take(name).map(|text| parse(&percent_decode_str(text).decode_utf8_lossy()));
        parsed
            .transpose()
            .map_err(|why| ProblemKind::Malformed.because(format!("{name} is not valid: {why}")))
    }

    pub(super) fn text(&mut self, name: &str) -> Result<String, Problem> {
        let decode = |text: &str| {
            Some(percent_decode_str(&text.replace('+', " ")).decode_utf8().ok()?.into_owned())
        };
        let missing = || ProblemKind::Malformed.because(format!("the parameter {name} is missing"));
        self.parsed(name, "UTF-8", decode)?.ok_or_else(missing)
    }

    pub(super) fn optional_text(&mut self, name: &str) -> Result<Option<String>, Problem> {
        self.has(name).then(|| self.text(name)).transpose()
    }

    /// The labels of what to disclose; `None` without `disclose=true`.
    pub(super) fn disclosure(&mut self) -> Result<Option<Labels>, Problem> {
        let [by, about, field] = ["by", "about", "field"].map(|name| self.optional_text(name));
        let (labels, discloses) =
            (Labels { by: by?, about: about?, field: field? }, self.flag("disclose")?);
        if labels.are_given() && !discloses {
            return Err(ProblemKind::Malformed.because("by, about and field need disclose=true"));
        }
        Ok(discloses.then_some(labels))
    }

    /// A parameter that may be repeated.
    pub(super) fn texts(&mut self, name: &str) -> Result<Vec<String>, Problem> {
        let count = self.0.iter().filter(|(found, _)| *found == name).count();
        (0..count).map(|_| self.text(name)).collect()
    }

    pub(super) fn flag(&mut self, name: &str) -> Result<bool, Problem> {
        Ok(self.parsed(name, "true or false", |text| text.parse().ok())?.unwrap_or(false))
    }

    /// A parameter that `parse` reads. The error says that it must be `expected`.
    pub(super) fn parsed<T>(
        &mut self,
        name: &str,
        expected: &str,
        parse: impl FnOnce(&str) -> Option<T>,
    ) -> Result<Option<T>, Problem> {
        let malformed = || ProblemKind::Malformed.because(format!("{name} must be {expected}"));
        self.take(name).map(|text| parse(text).ok_or_else(malformed)).transpose()
    }

    pub(super) fn number(
        &mut self,
        name: &str,
        range: RangeInclusive<u32>,
    ) -> Result<Option<u32>, Problem> {
        self.take(name).map(|text| number(name, text, range)).transpose()
    }

    /// Refuses what is left, since a misspelled parameter would otherwise be ignored.
    pub(super) fn finish(self) -> Result<(), Problem> {
        let Some((name, _)) = self.0.first() else { return Ok(()) };
        Err(ProblemKind::Malformed
            .because(format!("the parameter {} is unknown here, or repeated", shown(name, 80))))
    }

    fn take(&mut self, name: &str) -> Option<&'a str> {
        let at = self.0.iter().position(|(found, _)| *found == name)?;
        Some(self.0.remove(at).1)
    }
}

pub(super) fn number<T: FromStr + Ord + Display>(
    name: &str,
    text: &str,
    range: RangeInclusive<T>,
) -> Result<T, Problem> {
    text.parse().ok().filter(|number| range.contains(number)).ok_or_else(|| {
        ProblemKind::Malformed.because(format!(
            "{name} must be a number from {} to {}",
            range.start(),
            range.end()
        ))
    })
}
