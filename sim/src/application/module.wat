;; The probe of module.rs. Its call is one digit, which says what it tries.
(module
  (import "conclave" "argument" (func $argument (param i32) (result i32)))
  (import "conclave" "take" (func $take (param i32)))
  (import "conclave" "put" (func $put (param i32 i32 i32 i32) (result i32)))
  (import "conclave" "finish" (func $finish (param i32 i32 i32)))
  (; IMPORTS ;)
  (memory (export "memory") 2)
  (data (i32.const 0) "null0")
  (data (i32.const 12) "e7")

  (func $descend (param $depth i32) (local (; MANY ;))
    (if (local.get $depth) (then (call $descend (i32.sub (local.get $depth) (i32.const 1))))))

  (func $reply (call $finish (i32.const 0) (i32.const 0) (i32.const 4)))

  (func (export "run") (param $kind i32) (local $round i32)
    (; REFUEL ;)
    (if (i32.eqz (i32.rem_u (local.get $kind) (i32.const 3))) (then (call $reply)))
    (drop (call $argument (i32.const 0)))
    (call $take (i32.const 8))
    (if (i32.eq (local.get $kind) (i32.const 8)) (then
      (drop (call $put (i32.const 12) (i32.const 1) (i32.const 8) (i32.const 1)))
      (; EMIT ;)
      ;; With the setup 1 it replies as a module does that takes this kind for `deploy`.
      (if (i32.eq (i32.load8_u (i32.const 8)) (i32.const 49)) (then (call $reply)))
      (call $finish (i32.const 4) (i32.const 0) (i32.const 4))))
    block $malformed block $emit block $forget block $long block $count block $oversized block $too-deep block $deep block $endless
      (br_table $endless $deep $too-deep $oversized $count $long $forget $emit $malformed (i32.sub (i32.load8_u (i32.const 8)) (i32.const 48)))
    end $endless
      (loop (memory.fill (i32.const 16) (i32.const 0) (i32.const 8000)) (br 0))
    end $deep
      (call $descend (i32.const 998))
      (call $reply)
    end $too-deep
      (call $descend (i32.const 999))
      (call $reply)
    end $oversized
      (loop
        (drop (call $put (i32.const 0) (i32.const 100000) (i32.const 0) (i32.const 0)))
        (br_if 0 (i32.lt_u (local.tee $round (i32.add (local.get $round) (i32.const 1))) (i32.const 801))))
      (call $reply)
    end $count
      ;; Only a fresh instance writes 1.
      (i32.store8 (i32.const 4) (i32.add (i32.load8_u (i32.const 4)) (i32.const 1)))
      (drop (call $put (i32.const 0) (i32.const 1) (i32.const 4) (i32.const 1)))
      (call $reply)
    end $long
      (loop
        (memory.fill (i32.const 16) (i32.const 0) (i32.const 80000))
        (br_if 0 (i32.lt_u (local.tee $round (i32.add (local.get $round) (i32.const 1))) (i32.const 2000))))
      (call $reply)
    end $forget
      (; FORGET ;)
    end $emit
      (; EMIT ;)
      (; EMIT ;)
      (call $reply)
    end $malformed
    (call $finish (i32.const 2) (i32.const 0) (i32.const 0))))
