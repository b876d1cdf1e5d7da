/**
 * Multiplies rows of activations by a *panel*, which is 16 columns of a matrix.
 *
 * A *tile* is the four rows a to d. Its sums are 16 vectors. To keep them all in registers takes 32 of those, as on ARM,
 * or vectors of 256 bits. Chromium makes these from neighbouring vectors if it has the flag `--wasm-revectorize`.
 * The variants with 8 vectors take two rows at a time, which is 4 % faster on x86 than four rows of half a panel.
 * All variants of a product give the same bits.
 *
 * Integer products work on *blocks* of 128 inputs, each with its own scale. Without VNNI, x86 is twice as fast if it adds
 * in 16 bits. Each such sum has 64 products: of the first two of every four inputs, or of the other two. The scales limit
 * the Euclidean length of these activations to 204, and that of the weights to 160. By the inequality of Cauchy and
 * Schwarz, the sum is at most 32,640. It may wrap around on the way.
 *
 * The instruction needs weights from 0 to 127, so they are stored plus 64. Sums start at -64 times their activations.
 *
 * The code of a tile is unrolled, so that each sum is a local variable: `b2` is the third vector of row b. `isWhole` (four
 * rows instead of two) and `in32Bits` are constants at each call, so inlining removes their branches.
 */

/** A block of one row has 128 activations, and then these values. The blocks of a tile's rows follow one another. */
export const SCALE: usize = 128;
export const START_16: usize = 132;
export const START_32: usize = 136;
const ROW: usize = 144;

/** Add the products of four activations and the four weights of each of four columns. */
@inline
function dot(sums: v128, activations: v128, weights: v128, in32Bits: bool): v128 {
  return in32Bits
    ? i32x4.relaxed_dot_i8x16_i7x16_add_s(activations, weights, sums)
    : i16x8.add(sums, i16x8.relaxed_dot_i8x16_i7x16_s(activations, weights));
}

/** Convert the sums of a block to float32, and apply the scales of their columns. */
@inline
function scaled(sums: v128, scales: v128, in32Bits: bool): v128 {
  // This adds neighbouring lanes. With `extadd_pairwise`, V8 would build the constant again for each vector.
  const whole = in32Bits ? sums : i32x4.dot_i16x8_s(sums, i16x8.splat(1));
  return f32x4.mul(f32x4.convert_i32x4_s(whole), scales);
}

@inline
function storeRow(out: usize, s0: v128, s1: v128, s2: v128, s3: v128): void {
  v128.store(out, s0);
  v128.store(out, s1, 16);
  v128.store(out, s2, 32);
  v128.store(out, s3, 48);
}

/** Write the row at `base`, plus the sums of a block times the `scale` of their row, to `out`. */
@inline
function addSums(base: usize, out: usize, s0: v128, s1: v128, s2: v128, s3: v128, scale: v128): void {
  storeRow(
    out,
    f32x4.relaxed_madd(s0, scale, v128.load(base)),
    f32x4.relaxed_madd(s1, scale, v128.load(base, 16)),
    f32x4.relaxed_madd(s2, scale, v128.load(base, 32)),
    f32x4.relaxed_madd(s3, scale, v128.load(base, 48)),
  );
}

/** Write the tile at `base` plus the products of one block to the tile at `out`. */
@inline
function integerTile(
  rows: usize, panel: usize, base: usize, baseStride: usize, out: usize, stride: usize, isWhole: bool, in32Bits: bool,
): void {
  const starts = rows + (in32Bits ? START_32 : START_16);
  let a0 = v128.load32_splat(starts), a1 = a0, a2 = a0, a3 = a0;
  let b0 = v128.load32_splat(starts, ROW), b1 = b0, b2 = b0, b3 = b0;
  let c0 = isWhole ? v128.load32_splat(starts, 2 * ROW) : a0, c1 = c0, c2 = c0, c3 = c0;
  let d0 = isWhole ? v128.load32_splat(starts, 3 * ROW) : a0, d1 = d0, d2 = d0, d3 = d0;
  const end = rows + SCALE;
  do {
    const w0 = v128.load(panel), w1 = v128.load(panel, 16), w2 = v128.load(panel, 32), w3 = v128.load(panel, 48);
    const a = v128.load32_splat(rows);
    a0 = dot(a0, a, w0, in32Bits); a1 = dot(a1, a, w1, in32Bits);
    a2 = dot(a2, a, w2, in32Bits); a3 = dot(a3, a, w3, in32Bits);
    const b = v128.load32_splat(rows, ROW);
    b0 = dot(b0, b, w0, in32Bits); b1 = dot(b1, b, w1, in32Bits);
    b2 = dot(b2, b, w2, in32Bits); b3 = dot(b3, b, w3, in32Bits);
    if (isWhole) {
      const c = v128.load32_splat(rows, 2 * ROW);
      c0 = dot(c0, c, w0, in32Bits); c1 = dot(c1, c, w1, in32Bits);
      c2 = dot(c2, c, w2, in32Bits); c3 = dot(c3, c, w3, in32Bits);
      const d = v128.load32_splat(rows, 3 * ROW);
      d0 = dot(d0, d, w0, in32Bits); d1 = dot(d1, d, w1, in32Bits);
      d2 = dot(d2, d, w2, in32Bits); d3 = dot(d3, d, w3, in32Bits);
    }
    rows += 4;
    panel += 64;
  } while (rows != end);
  // Both addresses have reached their scales.
  const s0 = v128.load(panel), s1 = v128.load(panel, 16), s2 = v128.load(panel, 32), s3 = v128.load(panel, 48);
  a0 = scaled(a0, s0, in32Bits); a1 = scaled(a1, s1, in32Bits);
  a2 = scaled(a2, s2, in32Bits); a3 = scaled(a3, s3, in32Bits);
  addSums(base, out, a0, a1, a2, a3, v128.load32_splat(rows));
  b0 = scaled(b0, s0, in32Bits); b1 = scaled(b1, s1, in32Bits);
  b2 = scaled(b2, s2, in32Bits); b3 = scaled(b3, s3, in32Bits);
  addSums(base + baseStride, out + stride, b0, b1, b2, b3, v128.load32_splat(rows, ROW));
  if (isWhole) {
    c0 = scaled(c0, s0, in32Bits); c1 = scaled(c1, s1, in32Bits);
    c2 = scaled(c2, s2, in32Bits); c3 = scaled(c3, s3, in32Bits);
    addSums(base + 2 * baseStride, out + 2 * stride, c0, c1, c2, c3, v128.load32_splat(rows, 2 * ROW));
    d0 = scaled(d0, s0, in32Bits); d1 = scaled(d1, s1, in32Bits);
    d2 = scaled(d2, s2, in32Bits); d3 = scaled(d3, s3, in32Bits);
    addSums(base + 3 * baseStride, out + 3 * stride, d0, d1, d2, d3, v128.load32_splat(rows, 3 * ROW));
  }
}

/** Bytes of a panel's block: 128 weights and a scale for each column. */
const PANEL_BLOCK: usize = 16 * (128 + 4);

/**
 * Write the product of quantized rows, stored as [blocks, 4 * tiles], and a panel, plus the `bias`, to the rows of `out`.
 * If the address `bias` is 0, add the product to these rows instead.
 */
@inline
function integers(
  rows: usize, tiles: i32, blocks: i32, panel: usize, out: usize, stride: usize, bias: usize,
  isWhole: bool, in32Bits: bool,
): void {
  const step: usize = isWhole ? 4 : 2;
  const end = out + 4 * tiles * stride;
  for (let block = 0; block < blocks; block++, panel += PANEL_BLOCK) {
    const baseStride: usize = bias ? 0 : stride;
    let base = bias ? bias : out;
    for (let to = out; to != end; to += step * stride) {
      integerTile(rows, panel, base, baseStride, to, stride, isWhole, in32Bits);
      rows += step * ROW;
      base += step * baseStride;
    }
    // The further blocks add to the first one.
    bias = 0;
  }
}

export function integers8(
  rows: usize, tiles: i32, blocks: i32, panel: usize, out: usize, stride: usize, bias: usize,
): void {
  integers(rows, tiles, blocks, panel, out, stride, bias, false, false);
}

export function integers16(
  rows: usize, tiles: i32, blocks: i32, panel: usize, out: usize, stride: usize, bias: usize,
): void {
  integers(rows, tiles, blocks, panel, out, stride, bias, true, false);
}

export function integers8In32Bits(
  rows: usize, tiles: i32, blocks: i32, panel: usize, out: usize, stride: usize, bias: usize,
): void {
  integers(rows, tiles, blocks, panel, out, stride, bias, false, true);
}

export function integers16In32Bits(
  rows: usize, tiles: i32, blocks: i32, panel: usize, out: usize, stride: usize, bias: usize,
): void {
  integers(rows, tiles, blocks, panel, out, stride, bias, true, true);
}

/** Write the product of float32 rows and a float32 panel [inputs, 16] into a tile. */
@inline
function floatTile(rows: usize, stride: usize, inputs: i32, panel: usize, out: usize, outStride: usize, isWhole: bool): void {
  let a0 = f32x4.splat(0), a1 = a0, a2 = a0, a3 = a0, b0 = a0, b1 = a0, b2 = a0, b3 = a0;
  let c0 = a0, c1 = a0, c2 = a0, c3 = a0, d0 = a0, d1 = a0, d2 = a0, d3 = a0;
  const end = rows + 4 * inputs, toC = stride * 2, toD = stride * 3;
  do {
    const w0 = v128.load(panel), w1 = v128.load(panel, 16), w2 = v128.load(panel, 32), w3 = v128.load(panel, 48);
    const a = v128.load32_splat(rows);
    a0 = f32x4.relaxed_madd(a, w0, a0); a1 = f32x4.relaxed_madd(a, w1, a1);
    a2 = f32x4.relaxed_madd(a, w2, a2); a3 = f32x4.relaxed_madd(a, w3, a3);
    const b = v128.load32_splat(rows + stride);
    b0 = f32x4.relaxed_madd(b, w0, b0); b1 = f32x4.relaxed_madd(b, w1, b1);
    b2 = f32x4.relaxed_madd(b, w2, b2); b3 = f32x4.relaxed_madd(b, w3, b3);
    if (isWhole) {
      const c = v128.load32_splat(rows + toC);
      c0 = f32x4.relaxed_madd(c, w0, c0); c1 = f32x4.relaxed_madd(c, w1, c1);
      c2 = f32x4.relaxed_madd(c, w2, c2); c3 = f32x4.relaxed_madd(c, w3, c3);
      const d = v128.load32_splat(rows + toD);
      d0 = f32x4.relaxed_madd(d, w0, d0); d1 = f32x4.relaxed_madd(d, w1, d1);
      d2 = f32x4.relaxed_madd(d, w2, d2); d3 = f32x4.relaxed_madd(d, w3, d3);
    }
    rows += 4;
    panel += 64;
  } while (rows != end);
  storeRow(out, a0, a1, a2, a3);
  storeRow(out + outStride, b0, b1, b2, b3);
  if (isWhole) {
    storeRow(out + 2 * outStride, c0, c1, c2, c3);
    storeRow(out + 3 * outStride, d0, d1, d2, d3);
  }
}

export function floats8(rows: usize, stride: usize, tiles: i32, inputs: i32, panel: usize, out: usize, outStride: usize): void {
  for (let half = 0; half < 2 * tiles; half++, rows += 2 * stride, out += 2 * outStride) {
    floatTile(rows, stride, inputs, panel, out, outStride, false);
  }
}

export function floats16(rows: usize, stride: usize, tiles: i32, inputs: i32, panel: usize, out: usize, outStride: usize): void {
  for (let tile = 0; tile < tiles; tile++, rows += 4 * stride, out += 4 * outStride) {
    floatTile(rows, stride, inputs, panel, out, outStride, true);
  }
}
