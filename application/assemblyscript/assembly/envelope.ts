// Inputs that only chosen organizations can read, and that their sender can later reveal.

import { Caller } from "./application";
import { sha256 } from "./crypto";
import { compare, encode, refuse } from "./host";
import { Json } from "./json";
import { parse } from "./parser";

/** The commitment's digits in `sealed`. They follow a mark of 8 bytes and the id of a secret. */
const COMMITMENT_START = 80;
const COMMITMENT_END = 144;

/** An encrypted value in an input, as `conclave call --wrap` makes it. */
export class Envelope {
  /** Put this into a sample of `forms` to declare a field secret. Clients then withhold plain values. */
  static sample(): string {
    return new Envelope("text", "text", "text", "text").toJson().toString();
  }

  /** Reads an envelope from an input or a row. */
  static read(json: Json): Envelope {
    json.only(["prefix", "by", "about", "sealed"]);
    return new Envelope(
      json.get("prefix").asString(),
      json.get("by").asString(),
      json.get("about").asString(),
      json.get("sealed").asString(),
    );
  }

  private constructor(
    /** The sealed prefix whose recipients can read it, if its sender is honest. */
    readonly prefix: string,
    /** The organization that has made it. */
    readonly by: string,
    /** The subject for which it was made, such as the id of an auction. */
    readonly about: string,
    /** The commitment and the ciphertext, in hexadecimal. */
    readonly sealed: string,
  ) {}

  /** The envelope for a row, an event or a reply, where its recipients can open it. */
  toJson(): Json {
    return Json.object()
      .set("prefix", Json.ofString(this.prefix))
      .set("by", Json.ofString(this.by))
      .set("about", Json.ofString(this.about))
      .set("sealed", Json.ofString(this.sealed));
  }

  /**
   * Refuses unless the caller's organization has made this envelope, for this subject. Otherwise a
   * rival could submit a copy of it, and later a copy of its opening.
   */
  check(caller: Caller, about: string): void {
    if (this.by != caller.organization)
      refuse(`the envelope was not made by ${caller.organization}`);
    if (this.about != about) refuse(`the envelope is not about ${about}`);
    if (this.sealed.length < COMMITMENT_END || !isHex(this.sealed))
      refuse("the envelope is malformed");
  }

  /** The value to which this envelope commits. Refuses if the opening is not its own. */
  open(opening: Opening): Json {
    const commitment = this.sealed.substring(COMMITMENT_START, COMMITMENT_END);
    if (!is32Bytes(commitment)) refuse("the envelope is malformed");
    if (!is32Bytes(opening.blinding) || compare(this.commit(opening), fromHex(commitment)) != 0) {
      refuse("this is not the opening of the envelope");
    }
    return parse(opening.value, null);
  }

  private commit(opening: Opening): ArrayBuffer {
    const domain = encode("\x1bconclave/v1/call-commitment");
    const parts = [
      fromHex(opening.blinding),
      encode(this.by),
      encode(this.about),
      encode(opening.value),
    ];
    const all = new Uint8Array(
      parts.reduce((sum, it) => sum + 8 + it.byteLength, domain.byteLength),
    );
    all.set(Uint8Array.wrap(domain));
    for (let i = 0, at = domain.byteLength; i < parts.length; at += 8 + parts[i++].byteLength) {
      new DataView(all.buffer).setUint64(at, parts[i].byteLength, true);
      all.set(Uint8Array.wrap(parts[i]), at + 8);
    }
    return sha256(all.buffer);
  }
}

/** An envelope's plaintext with its proof, as `conclave sealed open --disclose` prints it. */
export class Opening {
  /** Reads an opening from an input. */
  static read(json: Json): Opening {
    json.only(["blinding", "value"]);
    return new Opening(json.get("blinding").asString(), json.get("value").asString());
  }

  private constructor(
    /** 32 random bytes in hexadecimal, which keep others from guessing the value. */
    readonly blinding: string,
    /** The value's JSON, as text, because the commitment covers its exact bytes. */
    readonly value: string,
  ) {}
}

function isHex(digits: string): bool {
  for (let i = 0; i < digits.length; i++) {
    const code = digits.charCodeAt(i);
    if (u32(code - 0x30) > 9 && u32((code | 0x20) - 0x61) > 5) return false;
  }
  return true;
}

function is32Bytes(digits: string): bool {
  return digits.length == 64 && isHex(digits);
}

function fromHex(digits: string): ArrayBuffer {
  const bytes = new Uint8Array(digits.length / 2);
  for (let i = 0; i < bytes.length; i++) bytes[i] = u8.parse(digits.substr(2 * i, 2), 16);
  return bytes.buffer;
}
