import { Argument, Kind, NumberOf, Status, end, refuse, result } from "./host";
import * as imports from "./imports";
import { Json } from "./json";
import { parse } from "./parser";

/**
 * Rules that every replica enforces, with the types of their three inputs.
 *
 * The `read` methods also run alone, to tell a client which field is malformed. So they should
 * read every field, and must not use the state.
 */
export abstract class Application<Setup, Call, Query> {
  /** The module can be deployed only under this name and version. */
  constructor(
    readonly name: string,
    readonly version: u32,
  ) {}

  abstract readSetup(json: Json): Setup;
  abstract readCall(json: Json): Call;
  abstract readQuery(json: Json): Query;

  /** Runs once, when the proposal passes. `previous` is the version that it replaces, or -1. */
  abstract deploy(previous: i64, setup: Setup): void;

  /** Runs when the owners have voted for another setup. By default it refuses. */
  configure(setup: Setup): void {
    refuse("this version cannot be configured");
  }

  /** Executes a call of a writer or an admin, and returns the reply. */
  abstract call(caller: Caller, call: Call): Json;

  /** Replies to any client, and must not write. */
  abstract query(query: Query): Json;

  /** Refuses if the invariant is broken. Only tests run it. */
  check(): void {}

  /** The samples that `conclave applications` shows. */
  forms(): Forms {
    return new Forms();
  }

  /** Does what the replica asks for. The module's export `run` calls this. */
  run(kind: i32): void {
    let reply = Json.ofNull();
    switch (kind) {
      case Kind.Deploy:
        this.requireOwnNameAndVersion();
        this.deploy(imports.number(NumberOf.Previous), this.readSetup(input()));
        break;
      case Kind.Call:
        reply = this.call(new Caller(), this.readCall(input()));
        break;
      case Kind.Query:
        reply = this.query(this.readQuery(input()));
        break;
      case Kind.Configure:
        this.configure(this.readSetup(input()));
        end(Status.Configured, "null");
        break;
      case Kind.Check:
        this.check();
        break;
      case Kind.Forms:
        reply = this.forms().toJson();
        break;
      case Kind.Explain + Kind.Deploy:
        this.readSetup(input());
        break;
      case Kind.Explain + Kind.Call:
        this.readCall(input());
        break;
      case Kind.Explain + Kind.Query:
        this.readQuery(input());
        break;
      default:
        unreachable();
    }
    end(Status.Reply, reply.toString());
  }

  /** Otherwise the wrong file would take over the rows of another application. */
  private requireOwnNameAndVersion(): void {
    if (text(Argument.Name) != this.name || imports.number(NumberOf.Version) != i64(this.version)) {
      refuse(`the module is version ${this.version} of ${this.name}`);
    }
  }
}

/** The client that sent a call. The replicas have authenticated it. */
export class Caller {
  /** Its Ed25519 public key, 32 bytes. */
  readonly key: ArrayBuffer = bytes(Argument.Key);
  /** Its organization. The name of a removed organization never returns. */
  readonly organization: string = text(Argument.Organization);
  /** Its role, which its own organization gave it. */
  readonly role: Role = i32(imports.number(NumberOf.Role));
  /** The prefix of the keys that it may write outside of applications. */
  readonly prefix: ArrayBuffer = bytes(Argument.Prefix);
}

/** The role of a caller. Readers cannot call. */
export enum Role {
  Admin,
  Writer,
}

/** Samples of the inputs as JSON, one for each variant. */
export class Forms {
  setup: string[] = [];
  calls: string[] = [];
  queries: string[] = [];

  toJson(): Json {
    return Json.object()
      .set("setup", strings(this.setup))
      .set("calls", strings(this.calls))
      .set("queries", strings(this.queries));
  }
}

function strings(all: string[]): Json {
  return Json.ofArray(all.map<Json>((it) => Json.ofString(it)));
}

function input(): Json {
  return parse(text(Argument.Input), null);
}

function text(which: Argument): string {
  return String.UTF8.decode(bytes(which));
}

function bytes(which: Argument): ArrayBuffer {
  return result(imports.argument(which))!;
}
