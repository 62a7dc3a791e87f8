const MARK = ' [truncated]';

/** Cuts a line that has more bytes than its receiver takes, and marks the cut. */
export function truncated(line: string, bytesMax: number): string {
  if (Buffer.byteLength(line) <= bytesMax) return line;
  const kept = Buffer.from(line).toString('utf8', 0, bytesMax - MARK.length);
  // A character that was cut in two is decoded as U+FFFD.
  return `${kept.replace(/\uFFFD$/, '')}${MARK}`;
}
