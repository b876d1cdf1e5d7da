/** AssemblyScript that repeats the instructions of the kernels on registers, without memory. */

@inline
function step(x: v128, by: v128, isFloat: bool): v128 {
  return isFloat ? f32x4.relaxed_madd(by, by, x) : i16x8.add(by, i16x8.relaxed_dot_i8x16_i7x16_s(x, by));
}

/** Repeat ten independent steps, and return a value that depends on all of them. */
@inline
function repeat(times: i32, isFloat: bool): i32 {
  const by = f32x4.splat(f32(times));
  let a = f32x4.splat(1), b = f32x4.splat(2), c = f32x4.splat(3), d = f32x4.splat(4), e = f32x4.splat(5);
  let f = f32x4.splat(6), g = f32x4.splat(7), h = f32x4.splat(8), i = f32x4.splat(9), j = f32x4.splat(10);
  while (times-- > 0) {
    a = step(a, by, isFloat); b = step(b, by, isFloat); c = step(c, by, isFloat); d = step(d, by, isFloat);
    e = step(e, by, isFloat); f = step(f, by, isFloat); g = step(g, by, isFloat); h = step(h, by, isFloat);
    i = step(i, by, isFloat); j = step(j, by, isFloat);
  }
  const first = v128.xor(v128.xor(v128.xor(a, b), v128.xor(c, d)), e);
  return i32x4.extract_lane(v128.xor(v128.xor(v128.xor(f, g), v128.xor(h, i)), v128.xor(j, first)), 0);
}

export function integers(times: i32): i32 {
  return repeat(times, false);
}

export function floats(times: i32): i32 {
  return repeat(times, true);
}
