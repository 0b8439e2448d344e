use crate::Error;
use serde_json::Value;

/// An answer of the guest agent, read field by field. Errors name the field, never its value.
pub(crate) struct Answer {
    call: &'static str,
    value: Value,
}

impl Answer {
    /// `call` is for error texts.
    pub(crate) fn new(call: &'static str, value: Value) -> Self {
        Self { call, value }
    }

    pub(crate) fn has(&self, name: &str) -> bool {
        self.field(name).is_some_and(|value| !value.is_null())
    }

    pub(crate) fn text(&self, name: &str) -> Result<String, Error> {
        match self.field(name) {
            Some(Value::String(text)) => Ok(text.clone()),
            _ => Err(self.invalid(name, "a string")),
        }
    }

    /// A text that is not empty.
    pub(crate) fn filled(&self, name: &str) -> Result<String, Error> {
        self.optional_text(name)?.ok_or_else(|| self.invalid(name, "filled in"))
    }

    /// `None` where it is null or absent.
    /// `None` for an empty text, too: that is how some agents say that there is none.
    pub(crate) fn optional_text(&self, name: &str) -> Result<Option<String>, Error> {
        match self.field(name) {
            None | Some(Value::Null) => Ok(None),
            _ => Ok(Some(self.text(name)?).filter(|text| !text.is_empty())),
        }
    }

    /// Hex in the answer.
    pub(crate) fn bytes(&self, name: &str) -> Result<Vec<u8>, Error> {
        hex::decode(self.text(name)?).map_err(|_| self.invalid(name, "hex"))
    }

    pub(crate) fn sized<const N: usize>(&self, name: &str) -> Result<[u8; N], Error> {
        self.bytes(name)?.try_into().map_err(|_| self.invalid(name, &format!("{N} bytes")))
    }

    pub(crate) fn texts(&self, name: &str) -> Result<Vec<String>, Error> {
        let text = |item: &Value| match item {
            Value::String(text) => Ok(text.clone()),
            _ => Err(self.invalid(name, "a list of strings")),
        };
        self.list(name)?.iter().map(text).collect()
    }

    pub(crate) fn byte_strings(&self, name: &str) -> Result<Vec<Vec<u8>>, Error> {
        self.texts(name)?.iter().map(|text| hex::decode(text).map_err(|_| self.invalid(name, "hex"))).collect()
    }

    pub(crate) fn flag(&self, name: &str) -> Result<bool, Error> {
        match self.field(name) {
            Some(Value::Bool(flag)) => Ok(*flag),
            _ => Err(self.invalid(name, "true or false")),
        }
    }

    /// 0 where it is absent.
    pub(crate) fn count(&self, name: &str) -> Result<u32, Error> {
        match self.field(name) {
            None => Ok(0),
            Some(value) => value
                .as_u64()
                .and_then(|number| number.try_into().ok())
                .ok_or_else(|| self.invalid(name, "a number of 32 bits")),
        }
    }

    /// Unix seconds.
    pub(crate) fn time(&self, name: &str) -> Result<u64, Error> {
        self.field(name).and_then(Value::as_u64).filter(|&time| time > 0).ok_or_else(|| self.invalid(name, "a time"))
    }

    /// A list of messages; empty where it is absent.
    pub(crate) fn answers(&self, name: &str) -> Result<Vec<Answer>, Error> {
        if self.field(name).is_none() {
            return Ok(Vec::new());
        }
        Ok(self.list(name)?.iter().map(|item| Answer::new(self.call, item.clone())).collect())
    }

    /// JSON inside the answer, as text.
    pub(crate) fn json(&self, name: &str) -> Result<Answer, Error> {
        serde_json::from_str(&self.text(name)?)
            .map(|value| Answer::new(self.call, value))
            .map_err(|_| self.invalid(name, "JSON"))
    }

    /// Fails unless the field is as wanted.
    pub(crate) fn require(&self, holds: bool, name: &str, wanted: &str) -> Result<(), Error> {
        holds.then_some(()).ok_or_else(|| self.invalid(name, wanted))
    }

    fn list(&self, name: &str) -> Result<&[Value], Error> {
        match self.field(name) {
            Some(Value::Array(items)) => Ok(items),
            _ => Err(self.invalid(name, "a list")),
        }
    }

    fn field(&self, name: &str) -> Option<&Value> {
        self.value.get(name)
    }

    fn invalid(&self, name: &str, wanted: &str) -> Error {
        let call = self.call;
        Error::new("INVALID_ANSWER", format!("the guest agent answered {call}, but {name} is not {wanted}"))
    }
}
