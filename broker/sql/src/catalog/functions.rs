//! Functions on the session and the catalogs.

use std::any::Any;

use values::Type::{Name, Text};
use values::{Call, Error, Function, Objects, Result, Type};

use super::Catalog;

#[rustfmt::skip]
pub(crate) static FUNCTIONS: &[Function] = &[
    Function::new("current_user", &[], Name, |_, call| Ok(catalog(call).source.user().into())),
    Function::new("current_setting", &[Text], Text, |it, call| {
        let value = catalog(call).settings.get(it[0].text());
        value.map(Into::into).map_err(|error| Error::new(error.code, error.message))
    }),
];

fn catalog<'c>(call: &Call<'c>) -> &'c Catalog {
    let objects: &dyn Any = &*call.session.objects;
    objects.downcast_ref().expect("a query's objects are its catalog")
}

impl Objects for Catalog {
    fn oid(&self, of: Type, name: &str) -> Result<i64> {
        self.find(name)
            .map(|(oid, _)| *oid)
            .ok_or_else(|| Error::unsupported(of))
    }

    fn name(&self, _: Type, oid: i64) -> Option<String> {
        Type::by_oid(oid.try_into().ok()?).map(|of| of.to_string())
    }
}
