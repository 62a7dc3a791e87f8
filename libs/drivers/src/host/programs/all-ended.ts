/** As `Promise.all`, but nothing is under way any more when it rejects: what the others did can be undone. */
export async function allEnded<T extends readonly unknown[] | []>(work: T): Promise<{ -readonly [K in keyof T]: Awaited<T[K]> }> {
  await Promise.allSettled(work);
  return Promise.all(work);
}
