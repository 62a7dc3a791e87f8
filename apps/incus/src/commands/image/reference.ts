import type { Image } from '@incus/api/images/image.js';
import type { ImageAliasesEntry } from '@incus/api/images/image-alias.js';
import type { IncusClient, Versioned } from '@incus/client/incus-client.js';
import { path } from '@incus/client/incus-client.js';
import type { Cli } from '../../cli/cli.js';
import { ifFound } from '../../cli/if-found.js';

/** The fingerprint an alias stands for, or the text itself where it is none: then it may be a fingerprint. */
export async function resolveAlias(client: IncusClient, name: string, type = ''): Promise<string> {
  const wanted = name === '' ? 'default' : name;
  const alias = await ifFound(client.get<ImageAliasesEntry>(path`/1.0/images/aliases/${wanted}`, { query: { type: type || undefined } }));
  return alias === undefined || (type !== '' && (alias.value.type || 'container') !== type) ? wanted : alias.value.target;
}

export const imageUrl = (fingerprint: string): string => path`/1.0/images/${fingerprint}`;

export interface FoundImage extends Versioned<Image> {
  readonly client: IncusClient;
}

/** An image as the user named it, on any remote that has images. */
export async function findImage(cli: Cli, argument: string, isVirtualMachine = false): Promise<FoundImage> {
  const { remote, name } = cli.config.parseRemote(argument);
  const client = await cli.imageServer(remote);
  const fingerprint = await resolveAlias(client, name, isVirtualMachine ? 'virtual-machine' : '');
  return { client, ...(await client.get<Image>(imageUrl(fingerprint))) };
}
