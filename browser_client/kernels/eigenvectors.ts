/**
 * The eigenvectors of a symmetric float64 matrix: Householder's reflections make it tridiagonal, and implicit QL steps
 * make that diagonal (Golub and Van Loan, "Matrix Computations", section 8.3). All long loops run along rows.
 */

/** Two or three steps usually find an eigenvalue. */
const MOST_STEPS = 100;

@inline
function get(vector: usize, index: i32): f64 {
  return load<f64>(vector + 8 * index);
}

@inline
function set(vector: usize, index: i32, value: f64): void {
  store<f64>(vector + 8 * index, value);
}

function dot(x: usize, y: usize, count: i32): f64 {
  let low = f64x2.splat(0), high = low, index = 0;
  for (; index + 4 <= count; index += 4) {
    const ofX = x + 8 * index, ofY = y + 8 * index;
    low = f64x2.add(low, f64x2.mul(v128.load(ofX), v128.load(ofY)));
    high = f64x2.add(high, f64x2.mul(v128.load(ofX, 16), v128.load(ofY, 16)));
  }
  const sums = f64x2.add(low, high);
  let sum = f64x2.extract_lane(sums, 0) + f64x2.extract_lane(sums, 1);
  for (; index < count; index++) sum += get(x, index) * get(y, index);
  return sum;
}

/** Add `factor` times `x` to `y`. */
function addMultiple(y: usize, factor: f64, x: usize, count: i32): void {
  const factors = f64x2.splat(factor), whole: usize = 8 * (count & ~1);
  for (let at: usize = 0; at < whole; at += 16) {
    v128.store(y + at, f64x2.add(v128.load(y + at), f64x2.mul(factors, v128.load(x + at))));
  }
  if (count & 1) set(y, count - 1, get(y, count - 1) + factor * get(x, count - 1));
}

function rotate(x: usize, y: usize, cosine: f64, sine: f64, count: i32): void {
  const cosines = f64x2.splat(cosine), sines = f64x2.splat(sine), whole: usize = 8 * (count & ~1);
  for (let at: usize = 0; at < whole; at += 16) {
    const ofX = v128.load(x + at), ofY = v128.load(y + at);
    v128.store(x + at, f64x2.sub(f64x2.mul(cosines, ofX), f64x2.mul(sines, ofY)));
    v128.store(y + at, f64x2.add(f64x2.mul(sines, ofX), f64x2.mul(cosines, ofY)));
  }
  if (count & 1) {
    const ofX = get(x, count - 1), ofY = get(y, count - 1);
    set(x, count - 1, cosine * ofX - sine * ofY);
    set(y, count - 1, sine * ofX + cosine * ofY);
  }
}

/** Apply the reflection I - v vᵀ to both sides of the first `count` rows and columns, in the lower triangle. */
function reflect(matrix: usize, stride: i32, v: usize, count: i32, image: usize): void {
  for (let index = 0; index < count; index++) {
    const row = matrix + index * stride;
    set(image, index, dot(row, v, index + 1));
    addMultiple(image, get(v, index), row, index);
  }
  addMultiple(image, -dot(image, v, count) / 2, v, count);
  for (let index = 0; index < count; index++) {
    const row = matrix + index * stride;
    addMultiple(row, -get(v, index), image, index + 1);
    addMultiple(row, -get(image, index), v, index + 1);
  }
}

/** Write the entries beside the diagonal to `beside`. Left of the diagonal, each row becomes its reflection's v. */
function makeTridiagonal(matrix: usize, size: i32, beside: usize, spare: usize, negligible: f64): void {
  const stride = 8 * size;
  for (let count = size - 1; count > 0; count--) {
    const row = matrix + count * stride;
    const last = get(row, count - 1);
    const length = copysign(sqrt(dot(row, row, count)), last);
    if (abs(length) <= negligible) {
      memory.fill(row, 0, 8 * count);
      set(beside, count - 1, 0);
      continue;
    }
    set(beside, count - 1, -length);
    set(row, count - 1, last + length);
    const scale = 1 / sqrt(length * (length + last));
    for (let index = 0; index < count; index++) set(row, index, scale * get(row, index));
    reflect(matrix, stride, row, count, spare);
  }
}

/** Multiply `vectors`, which is the identity, by the reflections that `makeTridiagonal` has left. */
function multiplyReflections(matrix: usize, size: i32, vectors: usize): void {
  const stride = 8 * size;
  for (let count = 1; count < size; count++) {
    const v = matrix + count * stride;
    for (let index = 0; index < count; index++) {
      const row = vectors + index * stride;
      addMultiple(row, -dot(row, v, count), v, count);
    }
  }
}

/** Do a QL step with Wilkinson's shift on the rows from `first` to `last`, and rotate the vectors alike. */
function step(values: usize, beside: usize, first: i32, last: i32, vectors: usize, size: i32): void {
  const ratio = (get(values, first + 1) - get(values, first)) / (2 * get(beside, first));
  const shift = get(values, first) - get(beside, first) / (ratio + copysign(sqrt(ratio * ratio + 1), ratio));
  let pivot = get(values, last) - shift, sine = 1.0, cosine = 1.0, moved = 0.0;
  for (let index = last - 1; index >= first; index--) {
    const bulge = sine * get(beside, index), rest = cosine * get(beside, index);
    const length = sqrt(bulge * bulge + pivot * pivot);
    set(beside, index + 1, length);
    sine = length == 0 ? 0 : bulge / length;
    cosine = length == 0 ? 1 : pivot / length;
    const lower = get(values, index + 1) - moved;
    const change = (get(values, index) - lower) * sine + 2 * cosine * rest;
    moved = sine * change;
    set(values, index + 1, lower + moved);
    pivot = cosine * change - rest;
    rotate(vectors + 8 * size * index, vectors + 8 * size * (index + 1), cosine, sine, size);
  }
  set(values, first, get(values, first) - moved);
  set(beside, first, pivot);
  set(beside, last, 0);
}

/**
 * Write the eigenvalues in any order to `values`, and their vectors to the rows of `vectors`, which starts as the
 * identity. This overwrites `matrix` and the vector `beside`. Returns whether it has converged.
 */
export function diagonalize(matrix: usize, size: i32, values: usize, vectors: usize, beside: usize): bool {
  const negligible = f64.EPSILON * sqrt(dot(matrix, matrix, size * size));
  makeTridiagonal(matrix, size, beside, values, negligible);
  multiplyReflections(matrix, size, vectors);
  for (let index = 0; index < size; index++) set(values, index, get(matrix, index * (size + 1)));
  for (let first = 0; first < size; first++) {
    for (let steps = 0; ; steps++) {
      let last = first;
      while (last < size - 1 && abs(get(beside, last)) > negligible) last++;
      if (last == first) break;
      if (steps == MOST_STEPS) return false;
      step(values, beside, first, last, vectors, size);
    }
  }
  return true;
}
