import type { Image } from '@incus/api/images/image.js';
import type { ImageAliasesEntry } from '@incus/api/images/image-alias.js';
import { messageOf } from '@incus/base/fault.js';
import type { IncusClient } from '@incus/client/incus-client.js';
import { path } from '@incus/client/incus-client.js';
import { printWarning } from '../../output/stdio.js';
import { imageUrl } from './reference.js';

async function taken(client: IncusClient, names: readonly string[]): Promise<ImageAliasesEntry[]> {
  const { value } = await client.get<ImageAliasesEntry[]>('/1.0/images/aliases', { query: { recursion: 1 } });
  return value.filter((alias) => names.includes(alias.name));
}

/**
 * Makes room for a new image of these names: an image all of whose aliases are among them would be left without any,
 * and is deleted. One that has others keeps those.
 *
 * @param kept The fingerprint of the new image, if it is there already.
 */
export async function deleteReplacedImages(client: IncusClient, names: readonly string[], kept = ''): Promise<void> {
  if (names.length === 0) return;
  const aliases = await taken(client, names).catch((error: unknown) => {
    throw new Error(`Error retrieving aliases: ${messageOf(error)}`, { cause: error });
  });
  const seen = new Set([kept]);
  for (const { target } of aliases) {
    const image = await client.get<Image>(imageUrl(target)).then(
      ({ value }) => value,
      () => undefined, // gone already, together with another alias
    );
    if (image === undefined || seen.has(image.fingerprint)) continue;
    seen.add(image.fingerprint);
    if (!(image.aliases ?? []).every((alias) => names.includes(alias.name))) continue;
    await (await client.operation('DELETE', imageUrl(target))).wait();
  }
}

/** Gives an image these aliases, taking them from others that have them. */
export async function moveAliases(client: IncusClient, names: readonly string[], fingerprint: string): Promise<void> {
  if (names.length === 0) return;
  for (const { name } of await taken(client, names)) {
    await client.delete(path`/1.0/images/aliases/${name}`).catch((error: unknown) => {
      throw new Error(`Failed to remove alias ${name}: ${messageOf(error)}`, { cause: error });
    });
  }
  for (const name of names) {
    await client.post('/1.0/images/aliases', { description: '', target: fingerprint, name, type: '' }).catch((error: unknown) => {
      throw new Error(`Failed to create alias ${name}: ${messageOf(error)}`, { cause: error });
    });
  }
}

/** Deletes these aliases for work that creates them. If it fails, they name their old images again. */
export async function withFreedAliases(client: IncusClient, names: readonly string[], work: () => Promise<void>): Promise<void> {
  const deleted: ImageAliasesEntry[] = [];
  try {
    for (const alias of names.length === 0 ? [] : await taken(client, names)) {
      await client.delete(path`/1.0/images/aliases/${alias.name}`);
      deleted.push(alias);
    }
    await work();
  } catch (error) {
    for (const alias of deleted) {
      await client.post('/1.0/images/aliases', alias).catch((failure: unknown) => {
        printWarning(`Alias "${alias.name}" of image ${alias.target} was not restored: ${messageOf(failure)}`);
      });
    }
    throw error;
  }
}
