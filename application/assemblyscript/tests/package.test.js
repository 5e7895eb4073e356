import { equal, match } from "node:assert/strict";
import { execFileSync } from "node:child_process";
import { mkdtempSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join, resolve } from "node:path";
import { test } from "node:test";
import { CALL, CONFIGURE, DEPLOY, EXPLAIN, FORMS, QUERY, run } from "./host.js";

const scratch = mkdtempSync(join(tmpdir(), "conclave-"));
process.on("exit", () => rmSync(scratch, { recursive: true }));
const load = (file) => new WebAssembly.Module(readFileSync(join(scratch, file)));

execFileSync("node_modules/.bin/asc", ["tests/probe.ts", "-o", join(scratch, "probe.wasm")]);
const probe = load("probe.wasm");
const call = (name, input, rows) => run(probe, CALL, `["${name}",${input}]`, { rows });
const echo = (input) => run(probe, QUERY, input);
const U64_MAX = 2n ** 64n - 1n;

test("an integer is exact or malformed", () => {
  const limits = { u64: [0n, U64_MAX], i64: [-(2n ** 63n), 2n ** 63n - 1n] };
  for (const [type, [min, max]] of Object.entries(limits)) {
    for (const good of [min, 2n ** 53n + 1n, max]) equal(call(type, good), `${good}`);
    for (const bad of [min - 1n, max + 1n, U64_MAX + 31n, max * 10n, "1.0", "1e2", '"1"', null]) {
      match(call(type, bad), /^malformed: \[1\]: expected an integer/);
    }
  }
});

test("arithmetic is exact or panics", () => {
  const edges = [0n, 1n, 2n, 2n ** 32n - 1n, 2n ** 32n + 1n, 2n ** 63n, U64_MAX];
  for (const [a, b] of edges.flatMap((a) => edges.map((b) => [a, b]))) {
    for (const [name, exact] of Object.entries({ add: a + b, sub: a - b, mul: a * b })) {
      if (exact >= 0n && exact <= U64_MAX) equal(call(name, [a, b]), `${exact}`);
      else match(call(name, [a, b]), /^panicked: .*overflowed/);
    }
  }
});

test("the parser agrees with JSON.parse on edits of a document", () => {
  const sample = String.raw` {"one":[0,-12.5e+3,true,false,null,{},[]], "":"ü\u00Ae\n\/\\"}`;
  const meaning = (text) => {
    try {
      return JSON.stringify(JSON.parse(text));
    } catch {
      return undefined;
    }
  };
  for (let at = 0; at <= sample.length; at++) {
    const head = sample.slice(0, at);
    const edits = ["", ...'"\\,:{}[]01-+.Eu \n\f\0'].flatMap((it) => [
      head + it + sample.slice(at),
      head + it + sample.slice(at + 1),
    ]);
    for (const text of [head, ...edits]) {
      if (meaning(text)) equal(meaning(echo(text)), meaning(text), text);
      else match(echo(text), /^malformed: /, text);
    }
  }
});

test("strings keep every character, and keys sort as UTF-8", () => {
  const all = JSON.stringify(String.fromCharCode(...Array(256).keys()) + "😀");
  equal(echo(all), all);
  equal(echo('"\\ud83d\\uDE00"'), '"😀"');
  equal(call("keys", '{"😀":0,"\uffee":0,"a":0}'), '"a\uffee😀"');
  for (const bad of ["\\ud83d", "\\ude00\\ude00", "\\ud83d\\u0041"]) {
    equal(echo(`"${bad}"`), "malformed: unpaired surrogate");
  }
});

test("an error names its field", () => {
  equal(echo('{"a":[0,{"b":1,"\\u0062":2}]}'), "malformed: a[1].b: duplicate field");
  equal(call("field", "{}"), 'malformed: [1]: missing field "a"');
  equal(call("field", '{"b":1}'), 'malformed: [1]: unknown field "b", expected one of: a');
  match(echo("[".repeat(10_000)), /^malformed: .*nested too deeply/);
});

test("an explanation only reads the input", () => {
  equal(run(probe, EXPLAIN + DEPLOY, "1"), "malformed: expected true or false");
  equal(run(probe, EXPLAIN + CALL, '["sub",0,1]'), "null");
  equal(run(probe, EXPLAIN + QUERY, "1"), "null");
});

test("a module is deployed only as what it is", () => {
  for (const other of [{ name: "bank" }, { version: 2n }]) {
    equal(run(probe, DEPLOY, "true", other), "refused: the module is version 1 of probe");
  }
  const rows = {};
  equal(run(probe, DEPLOY, "true", { rows }), "null");
  equal(rows.previous, "-1");
});

test("a call sees its caller, its block and its rows", () => {
  equal(call("facts", null), '["acme",32,"acme/",true,7,1000]');
  const rows = { a: "1", b: "2", c: "3", d: "4" };
  equal(call("drain", '"",""', rows), "[]");
  equal(call("drain", '"b","c"', rows), "[2]");
  equal(call("drain", '"",null', rows), "[1,3]");
});

test("events, a configuration and cryptography reach the replica", () => {
  const rows = {};
  equal(call("emit", '"paid",{"a":1}', rows), "null");
  equal(run(probe, CONFIGURE, "true", { rows }), "configured: null");
  equal(JSON.stringify(rows), '{"forgotten":2,"event":"paid {\\"a\\":1}","setup":"true"}');
  equal(call("emit", '"",1'), "refused: no kind");
  equal(call("sha256", '"abc"'), `${0xba7816bf}`);
  equal(call("verify", '"k","me","sig"') + call("verify", '"k","sig","me"'), "truefalse");
});

test("an envelope of a real client is kept, and opens only with its opening", () => {
  const file = readFileSync("../../tests/vectors/disclosures/inputs/true-input.json", "utf8");
  const { proof, blinding } = JSON.parse(file);
  const request = Buffer.from(proof.request.body.submit.operations, "hex").toString();
  const { prefix, by, about, sealed } = JSON.parse(request.slice(request.indexOf('{"bid"'))).bid
    .rate;
  const envelope = { prefix, by, about, sealed };
  const send = (name, ...parts) => call(name, parts.map((it) => JSON.stringify(it)).join());
  equal(send("open", envelope, { blinding, value: "150" }), "150");
  match(send("open", envelope, { blinding, value: "140" }), /^refused: this is not the opening/);
  equal(send("keep", envelope), "refused: the envelope was not made by acme");
  const own = { ...envelope, by: "acme" };
  equal(send("keep", own), JSON.stringify(own));
  equal(send("keep", { ...own, about: "acme/8" }), "refused: the envelope is not about acme/7");
  equal(send("keep", { ...own, sealed: `${sealed}g` }), "refused: the envelope is malformed");
  equal(Object.keys(JSON.parse(JSON.parse(send("sample", null)))).join(), "prefix,by,about,sealed");
});

test("a row of another type is refused", () => {
  for (const a of ["1", "", Buffer.from("22c1a122", "hex"), Buffer.from("22eda08022", "hex")]) {
    equal(call("get", '"a"', { a }), "refused: the value of the key a is not of the expected type");
  }
});

test("the example of the manual builds in an empty folder and runs", () => {
  const page = readFileSync("../../docs/use/assemblyscript.md", "utf8");
  const [install, source, build] = [...page.matchAll(/^```\w+\n(.*?)^```/gms)].map((it) => it[1]);
  writeFileSync(join(scratch, "quota.ts"), source);
  const env = { ...process.env, REPOSITORY: resolve("../..") };
  execFileSync("bash", ["-euc", install + build], { cwd: scratch, env });
  const [quota, context] = [load("quota.wasm"), { name: "quota", rows: {} }];
  equal(run(quota, DEPLOY, "100", context), "null");
  equal(run(quota, CALL, '{"tons":30}', context), "70");
  equal(run(quota, CALL, '{"tons":71}', context), "refused: acme has only 70 tons left");
  equal(run(quota, QUERY, '"globex"', context), "100");
  equal(run(quota, EXPLAIN + CALL, JSON.parse(run(quota, FORMS, "")).calls[0]), "null");
});
