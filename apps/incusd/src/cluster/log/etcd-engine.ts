import { createRequire } from 'node:module';
import { fileURLToPath } from 'node:url';
import type { ConnectEtcd } from '@incus/cluster/etcd/etcd-api.js';
import type { EtcdFolder } from '@incus/cluster/etcd/etcd-folder.js';
import type { EtcdLog, EtcdLogOptions } from '@incus/cluster/etcd/etcd-log.js';
import { freshId } from '@incus/cluster/runtime/raft-log.js';
import { existsSync } from '@incus/drivers/host/lanes/blocking.js';

/** The name of a log's directory says which engine it belongs to, so `local.db` needs no column for that. */
const ETCD_FOLDER = 'etcd-';

export const isOnEtcd = (folder: string): boolean => folder.startsWith(ETCD_FOLDER);

export const newEtcdFolder = (): string => `${ETCD_FOLDER}${freshId().slice(0, 8)}`;

/** Loads the engine at its first use. */
export async function openEtcdLog(options: Omit<EtcdLogOptions, 'connect'>): Promise<EtcdLog> {
  const { EtcdLog } = await import('@incus/cluster/etcd/etcd-log.js');
  return new EtcdLog({ ...options, connect: await loadClient() });
}

export async function deleteEtcdLog(folder: EtcdFolder): Promise<void> {
  const { deleteLog } = await import('@incus/cluster/etcd/delete-log.js');
  await deleteLog(folder, await loadClient());
}

/** The build puts the gRPC client into a file beside the daemon. The module's name is a variable, so that the bundler leaves it out. */
async function loadClient(module = '@incus/cluster/etcd/grpc-etcd.js'): Promise<ConnectEtcd> {
  const bundle = fileURLToPath(new URL('./incusd-etcd.cjs', import.meta.url));
  const loaded: unknown = existsSync(bundle) ? createRequire(import.meta.url)(bundle) : await import(module);
  return (loaded as { readonly connectEtcd: ConnectEtcd }).connectEtcd;
}
