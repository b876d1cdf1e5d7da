/**
 * Linear algebra for numpy in Pyodide, which has no BLAS. `fedbus/sites/tab/simd_matrices.py` calls it.
 *
 * The memory belongs to Python, so nothing here may allocate or have static data. Matrices are stored by rows,
 * without gaps. Without relaxed SIMD, all browsers can run this, and all processors give the same bits.
 */

/** This many rows of the right matrix stay in the processor's cache while all rows of the left one pass. */
const BLOCK: usize = 48;

/** Add the lanes of `sums`, and the products that do not fill a vector. */
@inline
function finished<T>(sums: v128, left: usize, right: usize, from: usize, to: usize): T {
  let sum = v128.extract_lane<T>(sums, 0) + v128.extract_lane<T>(sums, 1);
  if (sizeof<T>() == 4) sum += <T>(f32x4.extract_lane(sums, 2) + f32x4.extract_lane(sums, 3));
  for (let at = from; at < to; at += sizeof<T>()) sum += load<T>(left + at) * load<T>(right + at);
  return <T>sum;
}

@inline
function plusProduct<T>(sums: v128, left: v128, right: v128): v128 {
  return v128.add<T>(sums, v128.mul<T>(left, right));
}

/**
 * Write the dot products of all rows of `left` with all rows of `right` to `out` [lefts, rights].
 *
 * The bits of a result depend only on its two rows. A step takes the rows a to d, and x and y. At the end of a matrix,
 * it repeats the last row.
 */
function products<T>(left: usize, lefts: usize, right: usize, rights: usize, width: usize, out: usize): void {
  const size: usize = sizeof<T>(), bytes = width * size, whole = bytes & ~15, outBytes = rights * size;
  for (let block: usize = 0; block < rights; block += BLOCK) {
    const end = min(block + BLOCK, rights);
    for (let rowA: usize = 0; rowA < lefts; rowA += 4) {
      const rowB = min(rowA + 1, lefts - 1), rowC = min(rowA + 2, lefts - 1), rowD = min(rowA + 3, lefts - 1);
      const a = left + rowA * bytes, b = left + rowB * bytes, c = left + rowC * bytes, d = left + rowD * bytes;
      for (let rowX = block; rowX < end; rowX += 2) {
        const rowY = min(rowX + 1, end - 1);
        const x = right + rowX * bytes, y = right + rowY * bytes;
        let ax = f32x4.splat(0), ay = ax, bx = ax, by = ax, cx = ax, cy = ax, dx = ax, dy = ax;
        for (let at: usize = 0; at < whole; at += 16) {
          const ofX = v128.load(x + at), ofY = v128.load(y + at);
          const ofA = v128.load(a + at);
          ax = plusProduct<T>(ax, ofA, ofX); ay = plusProduct<T>(ay, ofA, ofY);
          const ofB = v128.load(b + at);
          bx = plusProduct<T>(bx, ofB, ofX); by = plusProduct<T>(by, ofB, ofY);
          const ofC = v128.load(c + at);
          cx = plusProduct<T>(cx, ofC, ofX); cy = plusProduct<T>(cy, ofC, ofY);
          const ofD = v128.load(d + at);
          dx = plusProduct<T>(dx, ofD, ofX); dy = plusProduct<T>(dy, ofD, ofY);
        }
        const toX = out + rowX * size, toY = out + rowY * size;
        store<T>(toX + rowA * outBytes, finished<T>(ax, a, x, whole, bytes));
        store<T>(toY + rowA * outBytes, finished<T>(ay, a, y, whole, bytes));
        store<T>(toX + rowB * outBytes, finished<T>(bx, b, x, whole, bytes));
        store<T>(toY + rowB * outBytes, finished<T>(by, b, y, whole, bytes));
        store<T>(toX + rowC * outBytes, finished<T>(cx, c, x, whole, bytes));
        store<T>(toY + rowC * outBytes, finished<T>(cy, c, y, whole, bytes));
        store<T>(toX + rowD * outBytes, finished<T>(dx, d, x, whole, bytes));
        store<T>(toY + rowD * outBytes, finished<T>(dy, d, y, whole, bytes));
      }
    }
  }
}

export function products32(left: usize, lefts: usize, right: usize, rights: usize, width: usize, out: usize): void {
  products<f32>(left, lefts, right, rights, width, out);
}

export function products64(left: usize, lefts: usize, right: usize, rights: usize, width: usize, out: usize): void {
  products<f64>(left, lefts, right, rights, width, out);
}

export { diagonalize } from './eigenvectors';
