;; Each call emits an event, and forgets the one before it.
(module
  (import "conclave" "emit" (func $emit (param i32 i32 i32 i32) (result i32)))
  (import "conclave" "forget_events" (func $forget_events (param i32)))
  (import "conclave" "finish" (func $finish (param i32 i32 i32)))
  (memory (export "memory") 1)
  (data (i32.const 0) "null")
  (data (i32.const 4) "called")
  (func (export "run") (param $kind i32)
    (if (i32.eq (local.get $kind) (i32.const 1))
      (then
        (call $forget_events (i32.const 1))
        (drop (call $emit (i32.const 4) (i32.const 6) (i32.const 0) (i32.const 4)))))
    (call $finish (i32.const 0) (i32.const 0) (i32.const 4))))
