/** Whether generated tests run all their cases. See docs/decisions/0088-sampled-tests.md. */

let hasSampled = false;

/** How many of so many cases this run tries. @param {number} count */
export function sampleSize(count) {
  if (process.env['INCUS_TEST_SAMPLE'] !== '1') return count;
  hasSampled = true;
  return Math.ceil(count / 10);
}

/** Whether a test has taken a sample since the last call. */
export function takeHasSampled() {
  const result = hasSampled;
  hasSampled = false;
  return result;
}
