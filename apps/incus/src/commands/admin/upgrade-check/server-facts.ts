import type { AuthGroup } from '@incus/api/access/auth-group.js';
import type { Certificate } from '@incus/api/access/certificate.js';
import type { HealthReport } from '@incus/api/cluster/health.js';
import type { UpgradeState } from '@incus/api/cluster/upgrade.js';
import { type Route, ROUTES_EXTENSION } from '@incus/api/ingress/route.js';
import type { Instance } from '@incus/api/instances/instance.js';
import type { NotificationTarget } from '@incus/api/cluster/notification-target.js';
import type { Network } from '@incus/api/networks/network.js';
import type { Project } from '@incus/api/projects/project.js';
import type { Operation } from '@incus/api/server/operation.js';
import type { StoragePool } from '@incus/api/storage/storage-pool.js';
import type { ConfigMap } from '@incus/api/values/config-map.js';
import type { IncusClient } from '@incus/client/incus-client.js';

/** The schema of the previous release. */
export const PREVIOUS = 26;

/** What a server says about itself before its upgrade. What its release lacks is empty. */
export interface ServerFacts {
  /** Of its database. */
  readonly schema: number;
  /** When it got the schema of the previous release. Only the Unix socket shows that. */
  readonly upgradedAt?: string | undefined;
  readonly members: UpgradeState['members'];
  readonly config: ConfigMap;
  readonly instances: readonly Instance[];
  readonly networks: readonly Network[];
  readonly pools: readonly StoragePool[];
  readonly routes: readonly Route[];
  readonly health: Pick<HealthReport, 'findings' | 'notes'>;
  readonly notificationTargets: readonly NotificationTarget[];
  readonly certificates: readonly Certificate[];
  readonly groups: readonly AuthGroup[];
  readonly projects: readonly Project[];
  readonly runningOperations: readonly Operation[];
}

/** Release 0.1.0 does not report its schema. */
const FIRST_RELEASE = { schema: 18, members: [] };

/** @throws Error unless the client is an administrator, because a partial view would hide steps */
export async function readServerFacts(client: IncusClient): Promise<ServerFacts> {
  const { auth, config, api_extensions: extensions } = await client.server();
  if (auth !== 'trusted' || !extensions.some((name) => name.startsWith('x_')))
    throw new Error('This command needs a server of Incus in TypeScript that trusts this client');
  const read = async <T>(extension: string, url: string, absent: T): Promise<T> =>
    (await client.hasExtension(extension)) ? (await client.get<T>(url)).value : absent;
  const { schema, members } = await read<Pick<UpgradeState, 'schema' | 'members'>>('x_upgrade', '/1.0/x-upgrade', FIRST_RELEASE);
  return {
    schema,
    upgradedAt: await timeOfStep(client),
    members,
    config: config ?? {},
    instances: await read('instance_all_projects', '/1.0/instances?recursion=1&all-projects=true', []),
    networks: await read('networks_all_projects', '/1.0/networks?recursion=1&all-projects=true', []),
    pools: (await client.get<StoragePool[]>('/1.0/storage-pools?recursion=1')).value,
    routes: await read(ROUTES_EXTENSION, '/1.0/x-routes?recursion=1&all-projects=true', []),
    health: await read('x_health', '/1.0/x-health', { findings: [] }),
    notificationTargets: await read('x_notifications', '/1.0/x-notification-targets?recursion=1', []),
    certificates: (await client.get<Certificate[]>('/1.0/certificates?recursion=1')).value,
    groups: await read('x_auth', '/1.0/x-auth/groups?recursion=1', []),
    projects: (await client.get<Project[]>('/1.0/projects?recursion=1')).value,
    runningOperations: (await client.get<{ running?: Operation[] }>('/1.0/operations?recursion=1')).value.running ?? [],
  };
}

async function timeOfStep(client: IncusClient): Promise<string | undefined> {
  if (client.transport.socketPath === '') return undefined;
  const body = { database: 'global', query: `SELECT updated_at FROM schema WHERE version = ${PREVIOUS}` };
  const { envelope } = await client.raw<{ Results: { rows: string[][] | null }[] }>('POST', '/internal/sql', { body });
  return envelope.metadata.Results[0]?.rows?.[0]?.[0];
}
