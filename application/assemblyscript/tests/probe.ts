// An application whose calls reach the functions of the package, and whose queries echo.

import {
  Application,
  Caller,
  Envelope,
  Json,
  Opening,
  Role,
  checked,
  sha256,
  state,
  verifyEd25519,
} from "../assembly";

export function run(kind: i32): void {
  new Probe("probe", 1).run(kind);
}

class Probe extends Application<bool, Json[], Json> {
  readSetup(json: Json): bool {
    return json.asBool();
  }

  readCall(json: Json): Json[] {
    return json.asArray();
  }

  readQuery(json: Json): Json {
    return json;
  }

  deploy(previous: i64, setup: bool): void {
    state.put("previous", Json.ofI64(previous));
  }

  configure(setup: bool): void {
    state.put("setup", Json.ofBool(setup));
  }

  call(caller: Caller, call: Json[]): Json {
    const name = call[0].asString();
    if (name == "u64") return Json.ofU64(call[1].asU64());
    if (name == "i64") return Json.ofI64(call[1].asI64());
    if (name == "add") return Json.ofU64(checked.add(call[1].asU64(), call[2].asU64()));
    if (name == "sub") return Json.ofU64(checked.sub(call[1].asU64(), call[2].asU64()));
    if (name == "mul") return Json.ofU64(checked.mul(call[1].asU64(), call[2].asU64()));
    if (name == "field") return call[1].only(["a"]).get("a");
    if (name == "keys") return Json.ofString(call[1].keys().join(""));
    if (name == "get") return Json.ofString(state.get(call[1].asString())!.asString());
    if (name == "emit") {
      state.forgetEvents(2);
      state.emit(call[1].asString(), call[2]);
      return Json.ofNull();
    }
    if (name == "sha256") return Json.ofU64(new DataView(sha256(utf8(call[1]))).getUint32(0));
    if (name == "verify")
      return Json.ofBool(verifyEd25519(utf8(call[1]), utf8(call[2]), utf8(call[3])));
    if (name == "sample") return Json.ofString(Envelope.sample());
    if (name == "open") return Envelope.read(call[1]).open(Opening.read(call[2]));
    if (name == "keep") {
      const envelope = Envelope.read(call[1]);
      envelope.check(caller, "acme/7");
      return envelope.toJson();
    }
    if (name == "drain") {
      const to: string | null = call[2].isNull() ? null : call[2].asString();
      const rows = state.range(call[1].asString(), to, 2);
      rows.forEach((row) => state.remove(row.key));
      return Json.ofArray(rows.map<Json>((row) => row.value));
    }
    return Json.ofArray([
      Json.ofString(caller.organization),
      Json.ofU64(caller.key.byteLength),
      Json.ofString(String.UTF8.decode(caller.prefix)),
      Json.ofBool(caller.role == Role.Writer),
      Json.ofU64(state.height()),
      Json.ofU64(state.timeMs()),
    ]);
  }

  query(json: Json): Json {
    return json;
  }
}

function utf8(json: Json): ArrayBuffer {
  return String.UTF8.encode(json.asString());
}
