// A bank. The account `acme/wages` belongs to the organization `acme`, as does `acme` itself.

// Your own project imports these from "conclave-application/assembly".
import { Application, Caller, Forms, Json, checked, refuse, state } from "../assembly";

export function run(kind: i32): void {
  new Bank("bank", 1).run(kind);
}

/** The opening balances. Money is issued only here, where the owners vote on it. */
type Opening = Map<string, u64>;

/** Pays the same amount to each payee, or to none of them. The reply is the payer's new balance. */
class Payment {
  constructor(
    readonly from: string,
    readonly payees: string[],
    readonly amount: u64,
  ) {}
}

/** Accounts of organizations. The sum of their balances never changes. */
class Bank extends Application<Opening, Payment, string> {
  forms(): Forms {
    return {
      setup: ['{"text":1}'],
      calls: [
        '{"transfer":{"from":"text","to":"text","amount":1}}',
        '{"payroll":{"from":"text","to":["text"],"amount":1}}',
      ],
      queries: ['{"balance":"text"}', '"supply"'],
    };
  }

  readSetup(json: Json): Opening {
    const opening = new Map<string, u64>();
    const accounts = json.keys();
    for (let i = 0; i < accounts.length; i++) {
      opening.set(accounts[i], json.get(accounts[i]).asU64());
    }
    return opening;
  }

  readCall(json: Json): Payment {
    const variant = json.variant(["transfer", "payroll"]);
    const fields = json.content().only(["from", "to", "amount"]);
    const to = variant == "transfer" ? [fields.get("to")] : fields.get("to").asArray();
    const payees = to.map<string>((payee) => payee.asString());
    return new Payment(fields.get("from").asString(), payees, fields.get("amount").asU64());
  }

  /** Returns the key of the amount for which the query asks. */
  readQuery(json: Json): string {
    const variant = json.variant(["balance", "supply"]);
    const content = json.content();
    if (variant == "balance") return keyOf(content.asString());
    if (!content.isNull()) content.reject("expected null");
    return "supply";
  }

  deploy(previous: i64, opening: Opening): void {
    const accounts = opening.keys();
    for (let i = 0; i < accounts.length; i++) credit(accounts[i], opening.get(accounts[i]));
    state.put("supply", Json.ofU64(sumOfBalances()));
  }

  call(caller: Caller, payment: Payment): Json {
    const from = payment.from;
    if (owner(from) != caller.organization) {
      refuse(`${caller.organization} does not own the account ${from}`);
    }
    const funds = amountAt(keyOf(from));
    const total = checked.mul(payment.amount, payment.payees.length);
    if (funds < total) refuse(`${from} has ${funds}, and cannot pay ${total}`);
    state.put(keyOf(from), Json.ofU64(checked.sub(funds, total)));
    // A refusal here also undoes the debit.
    for (let i = 0; i < payment.payees.length; i++) credit(payment.payees[i], payment.amount);
    return Json.ofU64(amountAt(keyOf(from)));
  }

  query(key: string): Json {
    return Json.ofU64(amountAt(key));
  }

  check(): void {
    const held = sumOfBalances();
    const issued = amountAt("supply");
    if (held != issued) refuse(`${held} held, ${issued} issued`);
  }
}

function credit(account: string, amount: u64): void {
  if (!state.isOrganization(owner(account))) {
    refuse(`the account ${account} belongs to no organization`);
  }
  const key = keyOf(account);
  state.put(key, Json.ofU64(checked.add(amountAt(key), amount)));
}

function sumOfBalances(): u64 {
  return state.list("accounts/").reduce<u64>((sum, row) => checked.add(sum, row.value.asU64()), 0);
}

function amountAt(key: string): u64 {
  const value = state.get(key);
  return value ? value.asU64() : 0;
}

function keyOf(account: string): string {
  return "accounts/" + account;
}

function owner(account: string): string {
  const slash = account.indexOf("/");
  return slash < 0 ? account : account.substring(0, slash);
}
