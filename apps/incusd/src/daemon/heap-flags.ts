/**
 * Flags of V8 that keep a transfer from causing many full collections (decision 78). The buffers of a stream are garbage at once, but count
 * towards the heap's limit until V8 next collects the young objects.
 */
export const HEAP_FLAGS: readonly string[] = [
  // After a quiet time, V8 would set that limit only a tenth above the live objects.
  '--heap-growing-percent=100',
  // Otherwise buffers have a limit of their own, and each 64 MiB of them start a full collection.
  '--external-memory-accounted-in-global-limit',
  '--external-memory-max-growing-factor=2',
];
