//! The text and binary formats of values. Each module implements those of its own types.

use crate::{Result, Session, Type, Value, array, json, number, text, time};

/// Calls the function of this name in the module that implements a type.
macro_rules! by_type {
    ($of:expr, $function:ident $arguments:tt) => {
        match $of {
            Type::Array(_) | Type::Record => array::$function $arguments,
            Type::Json | Type::Jsonb => json::$function $arguments,
            of => match of.category() {
                'N' | 'B' => number::$function $arguments,
                'D' | 'T' => time::$function $arguments,
                _ => text::$function $arguments,
            },
        }
    };
}

/// A type's input function.
pub fn from_text(of: Type, input: &str, session: &Session) -> Result<Value> {
    by_type!(of, from_text(of, input, session))
}

/// A type's output function. The value is not NULL.
pub fn to_text(of: Type, value: &Value, session: &Session) -> Result<String> {
    by_type!(of, to_text(of, value, session))
}

/// A type's receive function.
pub fn from_binary(of: Type, input: &[u8], session: &Session) -> Result<Value> {
    by_type!(of, from_binary(of, input, session))
}

/// A type's send function. The value is not NULL.
pub fn to_binary(of: Type, value: &Value, session: &Session, out: &mut Vec<u8>) -> Result<()> {
    by_type!(of, to_binary(of, value, session, out))
}
