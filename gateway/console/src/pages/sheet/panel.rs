use crate::form::Form;

/// A form.
pub struct Panel {
    /// Unique on its page. It is sent as the field `form`.
    pub title: &'static str,
    pub action: String,
    pub button: &'static str,
    pub intro: &'static str,
    pub fields: Vec<Field>,
    /// `folded`: only its title shows at first. `rows`: one line per field. `danger`: it deletes something.
    pub style: &'static str,
    pub is_open: bool,
}

#[derive(Default)]
pub struct Field {
    /// `text`, `password`, `area`, `check`, `select`, `hidden` or `heading`.
    pub kind: &'static str,
    pub name: String,
    pub label: String,
    /// Of a checkbox: empty if it is not checked.
    pub value: String,
    /// The current value, for [`Form::changed`].
    pub was: Option<String>,
    pub hint: String,
    pub placeholder: &'static str,
    pub is_required: bool,
    /// A config that does not have its default.
    pub is_changed: bool,
    /// Value and label.
    pub options: Vec<(&'static str, &'static str)>,
}

impl Panel {
    pub fn new(title: &'static str, action: impl Into<String>, button: &'static str) -> Self {
        Self { title, action: action.into(), button, intro: "", fields: Vec::new(), style: "", is_open: false }
    }

    pub fn intro(self, intro: &'static str) -> Self {
        Self { intro, ..self }
    }

    pub fn fields(mut self, fields: impl IntoIterator<Item = Field>) -> Self {
        self.fields.extend(fields);
        self
    }

    pub fn folded(self) -> Self {
        Self { style: "folded", ..self }
    }

    pub fn in_rows(self) -> Self {
        Self { style: "rows", ..self }
    }

    pub fn dangerous(self) -> Self {
        Self { style: "danger", ..self }
    }

    pub(super) fn fill(&mut self, form: &Form) {
        self.is_open = true;
        // A password is never sent back. A field that the user did not change shows its current value.
        let is_typed = |field: &&mut Field| {
            field.kind != "password" && (field.was.is_none() || form.changed(&field.name).is_some())
        };
        for field in self.fields.iter_mut().filter(is_typed) {
            field.value = form.get(&field.name).unwrap_or_default().replace("\r\n", "\n");
        }
    }
}

impl Field {
    fn new(kind: &'static str, name: &str, label: &str) -> Self {
        Self { kind, name: name.to_owned(), label: label.to_owned(), ..Self::default() }
    }

    pub fn text(name: &str, label: &str) -> Self {
        Self::new("text", name, label)
    }

    pub fn hidden(name: &str, value: String) -> Self {
        Self::new("hidden", name, "").value(value)
    }

    pub fn password(name: &str, label: &str) -> Self {
        Self::new("password", name, label)
    }

    pub fn area(name: &str, label: &str) -> Self {
        Self::new("area", name, label)
    }

    pub fn check(name: &str, label: &str) -> Self {
        Self::new("check", name, label)
    }

    pub fn select(name: &str, label: &str, options: &[(&'static str, &'static str)]) -> Self {
        Self { options: options.to_vec(), ..Self::new("select", name, label) }
    }

    /// Introduces the fields after it.
    pub fn heading(label: &str) -> Self {
        Self::new("heading", "", label)
    }

    pub fn hint(self, hint: impl Into<String>) -> Self {
        Self { hint: hint.into(), ..self }
    }

    pub fn placeholder(self, placeholder: &'static str) -> Self {
        Self { placeholder, ..self }
    }

    pub fn required(self) -> Self {
        Self { is_required: true, ..self }
    }

    pub fn value(self, value: impl Into<String>) -> Self {
        Self { value: value.into(), ..self }
    }

    /// Shows an existing value, and lets [`Form::changed`] detect an edit.
    pub fn current(self, value: impl Into<String>) -> Self {
        let value = value.into();
        Self { was: Some(value.clone()), value, ..self }
    }

    pub fn is_selected(&self, option: &str) -> bool {
        self.value == option
    }
}
