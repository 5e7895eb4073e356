// Reads RFC 8259, but rejects repeated fields and unpaired surrogates, on which parsers disagree.

import { ESCAPED, ESCAPES, Json, Origin, Type, isPlain } from "./json";

/** How deep arrays and objects may nest. This stays well within a replica's depth of calls. */
const DEPTH_MAX = 128;

/** Parses the value of the row with this key, or the input if the key is null. */
export function parse(text: string, key: string | null): Json {
  return new Parser(text).document(new Origin(key));
}

class Parser {
  private at: i32 = 0;

  constructor(private text: string) {}

  document(origin: Origin): Json {
    const value = this.value(origin, 0);
    this.skipSpace();
    if (this.at < this.text.length) origin.reject("unexpected text after the value");
    return value;
  }

  private value(origin: Origin, depth: i32): Json {
    if (depth > DEPTH_MAX) origin.reject("nested too deeply");
    if (this.eatToken('"')) return new Json(Type.String, origin, this.string(origin));
    if (this.eat("{")) return this.object(origin, depth + 1);
    if (this.eat("[")) return this.array(origin, depth + 1);
    if (this.eat("null")) return new Json(Type.Null, origin, "null");
    if (this.eat("true")) return new Json(Type.Bool, origin, "true");
    if (this.eat("false")) return new Json(Type.Bool, origin, "false");
    return this.number(origin);
  }

  private object(origin: Origin, depth: i32): Json {
    const members = new Map<string, Json>();
    while (!this.eatToken("}")) {
      if (members.size > 0 && !this.eat(",")) origin.reject("expected , or }");
      if (!this.eatToken('"')) origin.reject("expected a field's name in quotes");
      const name = this.string(origin);
      const field = origin.field(name);
      if (members.has(name)) field.reject("duplicate field");
      if (!this.eatToken(":")) field.reject("expected a colon");
      members.set(name, this.value(field, depth));
    }
    return new Json(Type.Object, origin, "", null, members);
  }

  private array(origin: Origin, depth: i32): Json {
    const items: Json[] = [];
    while (!this.eatToken("]")) {
      if (items.length > 0 && !this.eat(",")) origin.reject("expected , or ]");
      items.push(this.value(origin.item(items.length), depth));
    }
    return new Json(Type.Array, origin, "", items);
  }

  private number(origin: Origin): Json {
    const from = this.at;
    this.eat("-");
    if (!this.eat("0") && !this.eatDigits()) origin.reject("expected a value");
    if (this.eat(".") && !this.eatDigits()) origin.reject("expected a fraction");
    if (this.eat("e") || this.eat("E")) {
      if (!this.eat("+")) this.eat("-");
      if (!this.eatDigits()) origin.reject("expected an exponent");
    }
    return new Json(Type.Number, origin, this.text.substring(from, this.at));
  }

  private string(origin: Origin): string {
    const first = this.plainText();
    if (this.eat('"')) return first;
    const parts = [first];
    while (this.eat("\\")) parts.push(this.escape(origin) + this.plainText());
    if (!this.eat('"')) origin.reject("a string is not closed, or has a control character");
    return parts.join("");
  }

  private plainText(): string {
    const from = this.at;
    while (isPlain(this.peek())) this.at++;
    return this.text.substring(from, this.at);
  }

  private escape(origin: Origin): string {
    if (!this.eat("u")) return ESCAPED.charAt(this.oneOf(ESCAPES, origin));
    const high = this.codeUnit(origin);
    if (high < 0xd800 || high > 0xdfff) return String.fromCharCode(high);
    const low = high < 0xdc00 && this.eat("\\u") ? this.codeUnit(origin) : 0;
    if (low < 0xdc00 || low > 0xdfff) origin.reject("unpaired surrogate");
    return String.fromCharCode(high, low);
  }

  private codeUnit(origin: Origin): i32 {
    let unit = 0;
    for (let i = 0; i < 4; i++) {
      const digit = this.oneOf("0123456789abcdefABCDEF", origin);
      unit = unit * 16 + (digit < 16 ? digit : digit - 6);
    }
    return unit;
  }

  /** Consumes a character of an escape, and returns its position among the allowed ones. */
  private oneOf(allowed: string, origin: Origin): i32 {
    const position = allowed.indexOf(String.fromCharCode(this.peek()));
    if (position < 0) origin.reject("invalid escape");
    this.at++;
    return position;
  }

  private eatDigits(): bool {
    const from = this.at;
    while (isDigit(this.peek())) this.at++;
    return this.at > from;
  }

  private eatToken(token: string): bool {
    this.skipSpace();
    return this.eat(token);
  }

  /** Consumes this text, if it comes next. */
  private eat(expected: string): bool {
    for (let i = 0; i < expected.length; i++) {
      if (this.text.charCodeAt(this.at + i) != expected.charCodeAt(i)) return false;
    }
    this.at += expected.length;
    return true;
  }

  private skipSpace(): void {
    while (isSpace(this.peek())) this.at++;
  }

  /** The next code unit, or -1 at the end. */
  private peek(): i32 {
    return this.text.charCodeAt(this.at);
  }
}

function isDigit(code: i32): bool {
  return code >= 0x30 && code <= 0x39;
}

function isSpace(code: i32): bool {
  return code == 0x20 || code == 0x09 || code == 0x0a || code == 0x0d;
}
