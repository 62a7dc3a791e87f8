import { runOk } from '../programs/process.js';

/** Applies a ruleset script in one transaction: all of it or nothing. */
export async function applyNft(script: string): Promise<void> {
  await runOk(['nft', '-f', '-'], { input: script, timeoutMs: 20_000 });
}

/** What `nft list …` says, as objects with one field that names their kind. @param isTerse Without the elements of sets. */
export async function listNft(what: readonly string[], isTerse = false): Promise<readonly Readonly<Record<string, unknown>>[]> {
  const output = await runOk(['nft', '-j', ...(isTerse ? ['--terse'] : []), 'list', ...what], {
    timeoutMs: 20_000,
    outputBytesMax: 64 * 1024 * 1024,
  });
  return (JSON.parse(output) as { readonly nftables: readonly Readonly<Record<string, unknown>>[] }).nftables;
}
