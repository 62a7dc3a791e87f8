/**
 * Flags of V8 that keep a transfer from causing many full collections (decision 78). The buffers of a stream are garbage at once, but count
 * towards the heap's limit until V8 next collects the young objects.
 */
export const HEAP_FLAGS: readonly string[] = [
  // After a quiet time, V8 would set that limit only a tenth above the live objects.
  '--heap-growing-percent=100',
];
