import { messageOf } from '@incus/base/fault.js';
import type { IncusClient } from '@incus/client/incus-client.js';
import { ClientConfig, type Remote } from './client-config.js';

/** A server that is switched off often drops packets, and would block the others for minutes. */
const PROBE_MS = 5000;

/** A comma within a path or password separates nothing. */
export const addressList = ({ addr }: Remote): string[] => addr.split(/,\s*(?=https:|unix:)/);

/** The addresses in the order to try them: from the one that answered last. */
export function addressesToTry(remote: Remote): string[] {
  const all = addressList(remote);
  const first = Math.max(0, all.indexOf(remote.lastWorking));
  return [...all.slice(first), ...all.slice(0, first)];
}

/** Connects to the first address of a remote that answers. A single address is not probed. */
export async function firstAnswering(
  config: ClientConfig,
  name: string,
  remote: Remote,
  connect: (single: Remote) => Promise<IncusClient>,
): Promise<IncusClient> {
  const addresses = addressesToTry(remote);
  if (addresses.length === 1) return connect(remote);
  const failures: string[] = [];
  for (const addr of addresses) {
    const client = await connect({ ...remote, addr });
    const failure = await probe(client, remote);
    if (failure === undefined) {
      if (addr !== addresses[0]) await remember(config, name, remote, addr);
      return client;
    }
    failures.push(failure);
    client.close();
  }
  throw new NoAddressAnswers(failures.join('\n'));
}

export class NoAddressAnswers extends Error {}

/** @returns Why the server cannot be used. */
async function probe(client: IncusClient, { protocol }: Remote): Promise<string | undefined> {
  // An image server has no `/1.0`, and its list of images is long.
  const signal = protocol === 'incus' ? AbortSignal.timeout(PROBE_MS) : undefined;
  try {
    await client.get(protocol === 'incus' ? '/1.0' : '/1.0/images', { signal });
    return undefined;
  } catch (error) {
    return signal?.aborted ? `${client.transport.baseUrl} did not answer within ${PROBE_MS / 1000} seconds` : messageOf(error);
  }
}

/** Changes the file as it is now: this run may have another default remote, and others may have written since. */
async function remember(config: ClientConfig, name: string, remote: Remote, addr: string): Promise<void> {
  remote.lastWorking = addr;
  if (config.isFromEnvironment(name)) return;
  const saved = await ClientConfig.load({ ...process.env, INCUS_REMOTE: '' });
  const same = saved.remotes.get(name);
  if (saved.dir !== config.dir || same?.addr !== remote.addr || same.global) return;
  same.lastWorking = addr;
  try {
    saved.save();
  } catch {
    // With a read-only configuration, each command starts at the same address.
  }
}
