import type { CertificatesPost } from '@incus/api/access/certificate.js';
import type { Cluster, ClusterGroup, ClusterGroupsPost, ClusterPut } from '@incus/api/cluster/cluster.js';
import type { ConfigMap } from '@incus/api/values/config-map.js';
import type {
  InitNetworksProjectPost,
  InitPreseed,
  InitProfileProjectPost,
  InitStorageVolumesProjectPost,
} from '@incus/api/server/init.js';
import type { Network } from '@incus/api/networks/network.js';
import type { Profile } from '@incus/api/projects/profile.js';
import type { Project, ProjectsPost } from '@incus/api/projects/project.js';
import type { Server } from '@incus/api/server/server.js';
import type { StoragePool, StoragePoolsPost } from '@incus/api/storage/storage-pool.js';
import type { StorageVolume } from '@incus/api/storage/storage-volume.js';
import { messageOf } from '@incus/base/fault.js';
import { hasStatus } from '@incus/client/api-error.js';
import type { IncusClient } from '@incus/client/incus-client.js';
import { path } from '@incus/client/incus-client.js';
import { ifFound } from '../../cli/if-found.js';
import { writable } from '../../input/writable.js';
import { quoted } from '../../output/go-text.js';
import { printWarning } from '../../output/stdio.js';

const DEFAULT_PROJECT = 'default';

async function attempt<T>(failure: string, work: Promise<T>): Promise<T> {
  try {
    return await work;
  } catch (error) {
    throw new Error(`${failure}: ${messageOf(error)}`, { cause: error });
  }
}

const merged = (current: ConfigMap | null | undefined, overrides: ConfigMap | null | undefined): ConfigMap => ({
  ...current,
  ...overrides,
});

/** Brings a server to what a preseed says, object by object: what exists is changed, what does not is created. */
export async function applyPreseed(client: IncusClient, preseed: InitPreseed): Promise<void> {
  await applyServer(client, preseed.config);
  await applyPools(client, preseed.storage_pools ?? []);
  const networks = (preseed.networks ?? []).map((network) => ({ ...network, Project: network.Project || DEFAULT_PROJECT }));
  // Projects may refer to networks of the default one, so those come first, and their own networks after them.
  for (const network of networks.filter((one) => one.Project === DEFAULT_PROJECT)) await applyNetwork(client, network);
  await applyProjects(client, preseed.projects ?? []);
  for (const network of networks.filter((one) => one.Project !== DEFAULT_PROJECT)) await applyNetwork(client, network);
  for (const volume of preseed.storage_volumes ?? []) await applyVolume(client, volume);
  for (const profile of preseed.profiles ?? []) await applyProfile(client, profile);
  for (const certificate of preseed.certificates ?? []) await applyCertificate(client, certificate);
  if (preseed.cluster?.enabled) await enableCluster(client, preseed.cluster);
  for (const group of preseed.cluster_groups ?? []) await applyClusterGroup(client, group);
}

async function applyServer(client: IncusClient, config: ConfigMap | null): Promise<void> {
  if (Object.keys(config ?? {}).length === 0) return;
  const { value, etag } = await attempt('Failed to retrieve current server configuration', client.get<Server>('/1.0'));
  await attempt('Failed to update server configuration', client.put('/1.0', { config: merged(value.config, config) }, { etag }));
}

async function namesOf(client: IncusClient, url: string, what: string): Promise<Set<string>> {
  const { value } = await attempt(`Failed to retrieve list of ${what}`, client.get<string[] | null>(url));
  return new Set((value ?? []).map((one) => decodeURIComponent(one.split('?')[0]!.split('/').pop()!)));
}

async function applyPools(client: IncusClient, pools: readonly StoragePoolsPost[]): Promise<void> {
  if (pools.length === 0) return;
  const names = await namesOf(client, '/1.0/storage-pools', 'storage pools');
  for (const pool of pools) {
    const shown = quoted(pool.name);
    if (!names.has(pool.name)) await attempt(`Failed to create storage pool ${shown}`, client.post('/1.0/storage-pools', pool));
    else await updatePool(client, pool, shown);
  }
}

async function updatePool(client: IncusClient, pool: StoragePoolsPost, shown: string): Promise<void> {
  const url = path`/1.0/storage-pools/${pool.name}`;
  const { value, etag } = await attempt(`Failed to retrieve current storage pool ${shown}`, client.get<StoragePool>(url));
  if (value.driver !== pool.driver)
    throw new Error(`Storage pool ${quoted(value.name)} is of type ${quoted(value.driver)} instead of ${quoted(pool.driver)}`);
  const body = { config: merged(value.config, pool.config), description: pool.description || value.description };
  await attempt(`Failed to update storage pool ${shown}`, client.put(url, body, { etag }));
}

async function applyNetwork(client: IncusClient, { Project: projectName, ...network }: InitNetworksProjectPost): Promise<void> {
  const project = client.useProject(projectName);
  const where = `local member network ${quoted(network.name)} in project ${quoted(projectName)}`;
  const url = path`/1.0/networks/${network.name}`;
  const found = await ifFound(project.get<Network>(url));
  // An interface of the host is listed too, and a physical network may take its name.
  if (found === undefined || !found.value.managed) {
    await attempt(`Failed to create ${where}`, project.post('/1.0/networks', network));
    return;
  }
  const body = { config: merged(found.value.config, network.config), description: network.description || found.value.description };
  await attempt(`Failed to update ${where}`, project.put(url, body, { etag: found.etag }));
}

async function applyProjects(client: IncusClient, projects: readonly ProjectsPost[]): Promise<void> {
  if (projects.length === 0) return;
  const names = await namesOf(client, '/1.0/projects', 'projects');
  for (const project of projects) {
    const shown = quoted(project.name);
    if (!names.has(project.name)) {
      await attempt(`Failed to create local member project ${shown}`, client.post('/1.0/projects', project));
      continue;
    }
    const url = path`/1.0/projects/${project.name}`;
    const { value, etag } = await attempt(`Failed to retrieve current project ${shown}`, client.get<Project>(url));
    const body = { config: merged(value.config, project.config), description: project.description || value.description };
    await attempt(`Failed to update local member project ${shown}`, client.put(url, body, { etag }));
  }
}

async function applyVolume(client: IncusClient, entry: InitStorageVolumesProjectPost): Promise<void> {
  const { Pool: pool, Project: given, ...volume } = entry;
  const projectName = given || DEFAULT_PROJECT;
  const type = volume.type || 'custom';
  const project = client.useProject(projectName);
  const url = path`/1.0/storage-pools/${pool}/volumes/${type}/${volume.name}`;
  const where = `storage volume ${quoted(volume.name)} in project ${quoted(projectName)}`;
  const found = await ifFound(project.get<StorageVolume>(url));
  if (found === undefined) {
    const create = project.post(path`/1.0/storage-pools/${pool}/volumes/${type}`, { ...volume, type });
    await attempt(`Failed to create ${where} on pool ${quoted(pool)}`, create);
    return;
  }
  if (found.value.type !== type) {
    throw new Error(
      `Storage volume ${quoted(found.value.name)} in project ${quoted(projectName)} is of type ${quoted(found.value.type)} instead of ${quoted(type)}`,
    );
  }
  const body = { config: merged(found.value.config, volume.config), description: volume.description || found.value.description };
  await attempt(`Failed to update ${where}`, project.put(url, body, { etag: found.etag }));
}

async function applyProfile(client: IncusClient, { Project: given, ...profile }: InitProfileProjectPost): Promise<void> {
  const projectName = given || DEFAULT_PROJECT;
  const project = client.useProject(projectName);
  const url = path`/1.0/profiles/${profile.name}`;
  const where = `profile ${quoted(profile.name)} in project ${quoted(projectName)}`;
  const found = await ifFound(project.get<Profile>(url));
  if (found === undefined) {
    await attempt(`Failed to create ${where}`, project.post('/1.0/profiles', profile));
    return;
  }
  const body = writable(found.value, 'ProfilePut');
  body.description = profile.description || body.description;
  body.config = merged(body.config, profile.config);
  for (const [name, device] of Object.entries(profile.devices ?? {})) body.devices[name] = { ...body.devices[name], ...device };
  await attempt(`Failed to update ${where}`, project.put(url, body, { etag: found.etag }));
}

async function enableCluster(client: IncusClient, cluster: ClusterPut): Promise<void> {
  const { value, etag } = await attempt('Failed to retrieve current cluster config', client.get<Cluster>('/1.0/cluster'));
  if (value.enabled) return;
  const body = writable(cluster, 'ClusterPut');
  const operation = await attempt('Failed to configure cluster', client.operation('PUT', '/1.0/cluster', body, { etag }));
  await attempt('Failed to configure cluster', operation.wait());
}

async function applyCertificate(client: IncusClient, entry: CertificatesPost): Promise<void> {
  // The API takes the base64 text without its PEM frame.
  const body = { ...entry, certificate: entry.certificate.replace(/-----[^-]+-----|\s/g, '') };
  const added = client.post('/1.0/certificates', body).catch((error: unknown) => {
    if (!hasStatus(error, 409)) throw error;
    printWarning(`Certificate ${quoted(entry.name)} is already trusted and was left unchanged`);
  });
  await attempt(`Failed to add certificate ${quoted(entry.name)}`, added);
}

async function applyClusterGroup(client: IncusClient, group: ClusterGroupsPost): Promise<void> {
  const url = path`/1.0/cluster/groups/${group.name}`;
  const where = `cluster group ${quoted(group.name)}`;
  const found = await ifFound(client.get<ClusterGroup>(url));
  if (found === undefined) {
    await attempt(`Failed to create ${where}`, client.post('/1.0/cluster/groups', group));
    return;
  }
  const { config, description, members } = found.value;
  const body = { config: merged(config, group.config), description: group.description || description, members: group.members ?? members };
  await attempt(`Failed to update ${where}`, client.put(url, body, { etag: found.etag }));
}
