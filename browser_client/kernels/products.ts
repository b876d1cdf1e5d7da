/**
 * Multiplies rows of activations by a *panel*, which is 16 columns of a matrix.
 *
 * The sums of a *tile*, the four rows a to d with 8 or 16 columns, stay in registers. 16 columns need 32 registers, as on
 * ARM, or vectors of 256 bits. Chromium makes those from neighbouring vectors if it has the flag `--wasm-revectorize`.
 * All variants of a product give the same bits.
 *
 * Integer products work on *blocks* of 128 inputs, each with its own scale. Without VNNI, x86 is twice as fast if it adds
 * in 16 bits. Each such sum has 64 products: of the first two of every four inputs, or of the other two. The scales limit
 * the Euclidean length of these activations to 204, and that of the weights to 160. By the inequality of Cauchy and
 * Schwarz, the sum is at most 32,640. It may wrap around on the way.
 *
 * The instruction needs weights from 0 to 127, so they are stored plus 64. Sums start at -64 times their activations.
 *
 * The code of a tile is unrolled, so that each sum is a local variable: `b2` is the third vector of row b. `isWide` (16
 * columns instead of 8) and `in32Bits` are constants at each call, so inlining removes their branches.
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
  return f32x4.mul(f32x4.convert_i32x4_s(in32Bits ? sums : i32x4.extadd_pairwise_i16x8_s(sums)), scales);
}

/** Add the sums of a block to eight outputs of a row. */
@inline
function addSums(out: usize, left: v128, right: v128, rowScale: v128, scales: usize, in32Bits: bool): void {
  const first = f32x4.relaxed_madd(scaled(left, v128.load(scales), in32Bits), rowScale, v128.load(out));
  const second = f32x4.relaxed_madd(scaled(right, v128.load(scales, 16), in32Bits), rowScale, v128.load(out, 16));
  v128.store(out, first);
  v128.store(out, second, 16);
}

/** Add the products of one block to a tile. */
@inline
function integerTile(rows: usize, weights: usize, out: usize, outStride: usize, isWide: bool, in32Bits: bool): void {
  const starts = rows + (in32Bits ? START_32 : START_16);
  let a0 = v128.load32_splat(starts), a1 = a0, a2 = a0, a3 = a0;
  let b0 = v128.load32_splat(starts, ROW), b1 = b0, b2 = b0, b3 = b0;
  let c0 = v128.load32_splat(starts, 2 * ROW), c1 = c0, c2 = c0, c3 = c0;
  let d0 = v128.load32_splat(starts, 3 * ROW), d1 = d0, d2 = d0, d3 = d0;
  const end = rows + SCALE;
  do {
    const w0 = v128.load(weights), w1 = v128.load(weights, 16);
    const w2 = isWide ? v128.load(weights, 32) : w0, w3 = isWide ? v128.load(weights, 48) : w0;
    const a = v128.load32_splat(rows);
    a0 = dot(a0, a, w0, in32Bits); a1 = dot(a1, a, w1, in32Bits);
    if (isWide) { a2 = dot(a2, a, w2, in32Bits); a3 = dot(a3, a, w3, in32Bits); }
    const b = v128.load32_splat(rows, ROW);
    b0 = dot(b0, b, w0, in32Bits); b1 = dot(b1, b, w1, in32Bits);
    if (isWide) { b2 = dot(b2, b, w2, in32Bits); b3 = dot(b3, b, w3, in32Bits); }
    const c = v128.load32_splat(rows, 2 * ROW);
    c0 = dot(c0, c, w0, in32Bits); c1 = dot(c1, c, w1, in32Bits);
    if (isWide) { c2 = dot(c2, c, w2, in32Bits); c3 = dot(c3, c, w3, in32Bits); }
    const d = v128.load32_splat(rows, 3 * ROW);
    d0 = dot(d0, d, w0, in32Bits); d1 = dot(d1, d, w1, in32Bits);
    if (isWide) { d2 = dot(d2, d, w2, in32Bits); d3 = dot(d3, d, w3, in32Bits); }
    rows += 4;
    weights += 64;
  } while (rows != end);
  // Both addresses have reached their scales.
  addSums(out, a0, a1, v128.load32_splat(rows), weights, in32Bits);
  addSums(out + outStride, b0, b1, v128.load32_splat(rows, ROW), weights, in32Bits);
  addSums(out + 2 * outStride, c0, c1, v128.load32_splat(rows, 2 * ROW), weights, in32Bits);
  addSums(out + 3 * outStride, d0, d1, v128.load32_splat(rows, 3 * ROW), weights, in32Bits);
  if (!isWide) return;
  out += 32;
  weights += 32;
  addSums(out, a2, a3, v128.load32_splat(rows), weights, in32Bits);
  addSums(out + outStride, b2, b3, v128.load32_splat(rows, ROW), weights, in32Bits);
  addSums(out + 2 * outStride, c2, c3, v128.load32_splat(rows, 2 * ROW), weights, in32Bits);
  addSums(out + 3 * outStride, d2, d3, v128.load32_splat(rows, 3 * ROW), weights, in32Bits);
}

/** Bytes of a panel's block: 128 weights and a scale for each column. */
const PANEL_BLOCK: usize = 16 * (128 + 4);

/** Add the product of quantized rows, stored as [blocks, 4 * tiles], and a panel to the rows of `out`. */
@inline
function integers(
  rows: usize, tiles: i32, blocks: i32, panel: usize, out: usize, outStride: usize, isWide: bool, in32Bits: bool,
): void {
  for (let block = 0; block < blocks; block++, panel += PANEL_BLOCK) {
    for (let tile = 0, to = out; tile < tiles; tile++, rows += 4 * ROW, to += 4 * outStride) {
      integerTile(rows, panel, to, outStride, isWide, in32Bits);
      if (!isWide) integerTile(rows, panel + 32, to + 32, outStride, false, in32Bits);
    }
  }
}

export function integers8(rows: usize, tiles: i32, blocks: i32, panel: usize, out: usize, stride: usize): void {
  integers(rows, tiles, blocks, panel, out, stride, false, false);
}

export function integers16(rows: usize, tiles: i32, blocks: i32, panel: usize, out: usize, stride: usize): void {
  integers(rows, tiles, blocks, panel, out, stride, true, false);
}

export function integers8In32Bits(rows: usize, tiles: i32, blocks: i32, panel: usize, out: usize, stride: usize): void {
  integers(rows, tiles, blocks, panel, out, stride, false, true);
}

export function integers16In32Bits(rows: usize, tiles: i32, blocks: i32, panel: usize, out: usize, stride: usize): void {
  integers(rows, tiles, blocks, panel, out, stride, true, true);
}

@inline
function storeRow(out: usize, s0: v128, s1: v128, s2: v128, s3: v128, isWide: bool): void {
  v128.store(out, s0);
  v128.store(out, s1, 16);
  if (!isWide) return;
  v128.store(out, s2, 32);
  v128.store(out, s3, 48);
}

/** Write the product of four float32 rows and a float32 panel [inputs, 16] into a tile. */
@inline
function floatTile(rows: usize, stride: usize, inputs: i32, panel: usize, out: usize, outStride: usize, isWide: bool): void {
  let a0 = f32x4.splat(0), a1 = a0, a2 = a0, a3 = a0, b0 = a0, b1 = a0, b2 = a0, b3 = a0;
  let c0 = a0, c1 = a0, c2 = a0, c3 = a0, d0 = a0, d1 = a0, d2 = a0, d3 = a0;
  const end = rows + 4 * inputs, toC = stride * 2, toD = stride * 3;
  do {
    const w0 = v128.load(panel), w1 = v128.load(panel, 16);
    const w2 = isWide ? v128.load(panel, 32) : w0, w3 = isWide ? v128.load(panel, 48) : w0;
    const a = v128.load32_splat(rows);
    a0 = f32x4.relaxed_madd(a, w0, a0); a1 = f32x4.relaxed_madd(a, w1, a1);
    if (isWide) { a2 = f32x4.relaxed_madd(a, w2, a2); a3 = f32x4.relaxed_madd(a, w3, a3); }
    const b = v128.load32_splat(rows + stride);
    b0 = f32x4.relaxed_madd(b, w0, b0); b1 = f32x4.relaxed_madd(b, w1, b1);
    if (isWide) { b2 = f32x4.relaxed_madd(b, w2, b2); b3 = f32x4.relaxed_madd(b, w3, b3); }
    const c = v128.load32_splat(rows + toC);
    c0 = f32x4.relaxed_madd(c, w0, c0); c1 = f32x4.relaxed_madd(c, w1, c1);
    if (isWide) { c2 = f32x4.relaxed_madd(c, w2, c2); c3 = f32x4.relaxed_madd(c, w3, c3); }
    const d = v128.load32_splat(rows + toD);
    d0 = f32x4.relaxed_madd(d, w0, d0); d1 = f32x4.relaxed_madd(d, w1, d1);
    if (isWide) { d2 = f32x4.relaxed_madd(d, w2, d2); d3 = f32x4.relaxed_madd(d, w3, d3); }
    rows += 4;
    panel += 64;
  } while (rows != end);
  storeRow(out, a0, a1, a2, a3, isWide);
  storeRow(out + outStride, b0, b1, b2, b3, isWide);
  storeRow(out + 2 * outStride, c0, c1, c2, c3, isWide);
  storeRow(out + 3 * outStride, d0, d1, d2, d3, isWide);
}

export function floats8(rows: usize, stride: usize, tiles: i32, inputs: i32, panel: usize, out: usize, outStride: usize): void {
  for (let tile = 0; tile < tiles; tile++, rows += 4 * stride, out += 4 * outStride) {
    floatTile(rows, stride, inputs, panel, out, outStride, false);
    floatTile(rows, stride, inputs, panel + 32, out + 32, outStride, false);
  }
}

export function floats16(rows: usize, stride: usize, tiles: i32, inputs: i32, panel: usize, out: usize, outStride: usize): void {
  for (let tile = 0; tile < tiles; tile++, rows += 4 * stride, out += 4 * outStride) {
    floatTile(rows, stride, inputs, panel, out, outStride, true);
  }
}
