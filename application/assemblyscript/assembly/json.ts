import { Status, compare, encode, end, refuse } from "./host";

export const enum Type {
  Null,
  Bool,
  Number,
  String,
  Array,
  Object,
}

/** The letters after a backslash, and the characters for which they stand. */
export const ESCAPES = '"\\/bfnrt';
export const ESCAPED = '"\\/\b\f\n\r\t';

/**
 * A JSON value. A number keeps its digits, so nothing is rounded.
 *
 * No method converts between types. Reading a value as what it is not ends the run, as `reject` does.
 */
export class Json {
  /** Only the parser calls this. Applications use the static methods. */
  constructor(
    private type: Type,
    private origin: Origin | null,
    private text: string = "",
    private items: Json[] | null = null,
    private members: Map<string, Json> | null = null,
  ) {}

  static ofNull(): Json {
    return new Json(Type.Null, null, "null");
  }

  static ofBool(value: bool): Json {
    return new Json(Type.Bool, null, value ? "true" : "false");
  }

  static ofU64(value: u64): Json {
    return new Json(Type.Number, null, value.toString());
  }

  static ofI64(value: i64): Json {
    return new Json(Type.Number, null, value.toString());
  }

  static ofString(value: string): Json {
    return new Json(Type.String, null, value);
  }

  static ofArray(items: Json[]): Json {
    return new Json(Type.Array, null, "", items);
  }

  /** An empty object, for `set` to fill. */
  static object(): Json {
    return new Json(Type.Object, null, "", null, new Map<string, Json>());
  }

  isNull(): bool {
    return this.type == Type.Null;
  }

  asBool(): bool {
    if (this.type != Type.Bool) this.reject("expected true or false");
    return this.text == "true";
  }

  /** Rejects a sign, a fraction, an exponent, and whatever does not fit. */
  asU64(): u64 {
    return this.digits(0, u64.MAX_VALUE, "expected an integer from 0 to 2^64 - 1");
  }

  /** Rejects a fraction, an exponent, and whatever does not fit. */
  asI64(): i64 {
    const why = "expected an integer from -2^63 to 2^63 - 1";
    const limit = u64(i64.MAX_VALUE);
    return this.text.startsWith("-") ? -this.digits(1, limit + 1, why) : this.digits(0, limit, why);
  }

  asString(): string {
    if (this.type != Type.String) this.reject("expected a string");
    return this.text;
  }

  asArray(): Json[] {
    if (this.type != Type.Array) this.reject("expected an array");
    return this.items!;
  }

  /** Whether this object has a field. */
  has(name: string): bool {
    return this.fields().has(name);
  }

  /** A field that this object must have. */
  get(name: string): Json {
    if (!this.has(name)) this.reject(`missing field ${quote(name)}`);
    return this.fields().get(name);
  }

  /** Sets a field, and returns this object. Fields are written in the order in which they came. */
  set(name: string, value: Json): Json {
    this.fields().set(name, value);
    return this;
  }

  /** The names of this object's fields, in the order of their UTF-8 bytes. */
  keys(): string[] {
    return this.fields()
      .keys()
      .sort((a, b) => compare(encode(a), encode(b)));
  }

  /** Rejects any field but these, and returns this object. */
  only(names: string[]): Json {
    const found = this.fields().keys();
    for (let i = 0; i < found.length; i++) this.requireKnown("field", found[i], names);
    return this;
  }

  /** Which of these names a `"name"` or a `{"name": content}` has. Rust writes enums so. */
  variant(names: string[]): string {
    const found = this.type == Type.String ? [this.text] : this.fields().keys();
    if (found.length != 1) this.reject(`expected exactly one of: ${names.join(", ")}`);
    this.requireKnown("variant", found[0], names);
    return found[0];
  }

  /** The content of a `variant`, which is JSON's null for a bare name. */
  content(): Json {
    if (this.type != Type.String) return this.fields().values()[0];
    const origin = this.origin;
    return new Json(Type.Null, origin ? origin.field(this.text) : null, "null");
  }

  /**
   * Ends the run, because this value is wrong. An input is malformed, and the client sees the path
   * and the reason. A row's value is refused. A value that the application made itself panics.
   */
  reject(why: string): void {
    const origin = this.origin;
    if (!origin) throw new TypeError(why);
    origin.reject(why);
  }

  /** The value as JSON without white space. */
  toString(): string {
    if (this.type == Type.String) return quote(this.text);
    if (this.type == Type.Array)
      return `[${this.asArray()
        .map<string>((it) => it.toString())
        .join(",")}]`;
    if (this.type != Type.Object) return this.text;
    const parts = this.fields().keys();
    for (let i = 0; i < parts.length; i++) {
      parts[i] = `${quote(parts[i])}:${this.get(parts[i]).toString()}`;
    }
    return `{${parts.join(",")}}`;
  }

  private fields(): Map<string, Json> {
    if (this.type != Type.Object) this.reject("expected an object");
    return this.members!;
  }

  private requireKnown(what: string, name: string, names: string[]): void {
    if (names.includes(name)) return;
    this.reject(`unknown ${what} ${quote(name)}, expected one of: ${names.join(", ")}`);
  }

  private digits(from: i32, limit: u64, why: string): u64 {
    if (this.type != Type.Number) this.reject(why);
    let value: u64 = 0;
    for (let i = from; i < this.text.length; i++) {
      const digit = u64(this.text.charCodeAt(i) - "0".charCodeAt(0));
      if (digit > 9 || value > (limit - digit) / 10) this.reject(why);
      value = value * 10 + digit;
    }
    return value;
  }
}

/** Where a value was read: in the row with this key, or in the input if the key is null. */
export class Origin {
  constructor(
    private key: string | null,
    private parent: Origin | null = null,
    private name: string = "",
    private index: i32 = -1,
  ) {}

  field(name: string): Origin {
    return new Origin(this.key, this, name);
  }

  item(index: i32): Origin {
    return new Origin(this.key, this, "", index);
  }

  reject(why: string): void {
    const key = this.key;
    if (key !== null) refuse(`the value of the key ${key} is not of the expected type`);
    end(Status.Malformed, this.parent ? `${this.path()}: ${why}` : why);
  }

  /** Such as `payroll.to[1]`. Only an error pays the fuel for this text. */
  private path(): string {
    const parent = this.parent;
    if (!parent) return "";
    if (this.index >= 0) return `${parent.path()}[${this.index}]`;
    return parent.parent ? `${parent.path()}.${this.name}` : this.name;
  }
}

/** Escapes exactly what the Rust crate does, so that both write the same bytes. */
function quote(text: string): string {
  const parts: string[] = [];
  let from = 0;
  for (let at = 0; at < text.length; at++) {
    const code = text.charCodeAt(at);
    if (isPlain(code)) continue;
    parts.push(text.substring(from, at) + escape(code));
    from = at + 1;
  }
  return `"${parts.join("")}${text.substring(from)}"`;
}

function escape(code: i32): string {
  const short = ESCAPED.indexOf(String.fromCharCode(code));
  return short >= 0 ? "\\" + ESCAPES.charAt(short) : "\\u" + code.toString(16).padStart(4, "0");
}

/** Whether a string can hold this unescaped: it is not a control, a quote or a backslash. */
export function isPlain(code: i32): bool {
  return code >= 0x20 && code != 0x22 && code != 0x5c;
}
