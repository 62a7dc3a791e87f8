import type { ConfigMap } from '@incus/api/values/config-map.js';
import { memberNameError } from '@incus/api/values/names.js';
import { API_EXTENSIONS } from '@incus/api/server/extensions.js';
import { migrations } from '@incus/db/migrations/all.js';
import { schemaVersion } from '@incus/db/migrations/migrate.js';
import { listNodes, type NodeRecord } from '@incus/db/repositories/cluster/nodes.repository.js';
import type { View } from '@incus/db/store/store.js';
import type { PoolSpec } from '@incus/drivers/storage/contract/specs.js';
import { isExclusivePool } from '@incus/drivers/storage/registry.js';
import type { Application } from '../../core/member/joining-messages.js';
import { encryptionProblems } from '../../networks/mesh/mesh-keys.js';
import { DAEMON_VOLUME_KEYS } from '../../storage/custom-volumes/daemon-storage-volumes.js';
import { contentProblems, witnessProblems } from './content-problems.js';

/** A larger clock difference would show in the timestamps that users see. */
const CLOCK_TOLERANCE_MS = 60_000;

/** An earlier attempt to join under the same name, or from the same server. */
export const isSuperseded = (node: NodeRecord, name: string, fingerprint: string): boolean =>
  node.state === 'pending' && (node.name === name || node.identity?.fingerprint === fingerprint);

/** A server alone may keep its images and backups in a shared pool. A further member would take that volume while it is offline. */
export function daemonVolumeProblems(
  member: string,
  config: Readonly<ConfigMap>,
  pools: readonly Pick<PoolSpec, 'name' | 'driver' | 'config'>[],
): string[] {
  return DAEMON_VOLUME_KEYS.filter((key) => pools.some((pool) => isExclusivePool(pool) && config[key]?.startsWith(`${pool.name}/`))).map(
    (key) => `Member ${member} has ${key} in a shared pool. Unset that key there, or set it to a volume in a local pool`,
  );
}

/** Why the cluster refuses an applicant, judged by the database and the clock. @param fingerprint Of its certificate. */
export function problemsOf(view: View, application: Application, fingerprint: string, nowMs: number): string[] {
  const { name, address, raftAddress, schema, apiExtensions } = application;
  const problems: string[] = [];
  const wrong = memberNameError(name);
  if (wrong !== undefined) problems.push(`Invalid member name ${JSON.stringify(name)}: ${wrong}`);
  const nodes = listNodes(view).filter((node) => !isSuperseded(node, name, fingerprint));
  if (nodes.some((node) => node.name === name))
    problems.push(
      `The cluster already has a member with name: ${name}. If that member is this server or is permanently lost, remove it first with "incus cluster remove ${name} --force"`,
    );
  if (nodes.some((node) => node.address === address)) problems.push(`The cluster already has a member with address: ${address}`);
  else if (nodes.some((node) => node.identity?.raftAddress === raftAddress))
    problems.push(`The cluster already has a member at ${raftAddress}`);
  if (nodes.some((node) => node.identity?.fingerprint === fingerprint))
    problems.push("The cluster already has a member with this server's certificate");
  const newest = migrations.at(-1)?.version ?? 0;
  if (schema < newest)
    problems.push(`This server is older than the cluster (database schema ${schema}, cluster has ${newest}). Upgrade this server first`);
  else if (schema > newest)
    problems.push(`This server is newer than the cluster (database schema ${schema}, cluster has ${newest}). Upgrade the cluster first`);
  // The server could not go back with the others, and its instances may use what they do not know yet.
  else if (schema > schemaVersion(view))
    problems.push('The upgrade of the cluster is not finalized. Upgrade every member, then run "incus cluster upgrade --finalize"');
  else if (apiExtensions !== API_EXTENSIONS.length)
    problems.push(
      `This server and the cluster have different versions (${apiExtensions} API extensions, cluster has ${API_EXTENSIONS.length}). Install the same version`,
    );
  const aheadSeconds = Math.round((application.nowMs - nowMs) / 1000);
  if (Math.abs(aheadSeconds) * 1000 > CLOCK_TOLERANCE_MS)
    problems.push(
      `The clock of this server is ${Math.abs(aheadSeconds)} seconds ${aheadSeconds > 0 ? 'ahead of' : 'behind'} the clock of the cluster`,
    );
  if (application.isWitness) return [...problems, ...witnessProblems(application.content)];
  // The instances of an earlier attempt, or of a former member of that name, are removed with that member.
  const ignored = listNodes(view).filter((node) => node.name === name || isSuperseded(node, name, fingerprint));
  problems.push(...encryptionProblems(view, application.encryptionLack));
  return [...problems, ...contentProblems(view, application.content, new Set(ignored.map(({ id }) => id)))];
}
