/** The volumes, buckets and images of a retiring member. */
import { quote } from '@incus/api/values/go-text.js';
import { shellCommand } from '@incus/base/shell-command.js';
import type { IncusClient } from '@incus/client/incus-client.js';
import { allowedGroups } from '@incus/api/projects/project-restrictions.js';
import { holdersOf } from '@incus/db/repositories/admission/disk-volumes.js';
import { imagesOnlyOn, type NodeRecord } from '@incus/db/repositories/cluster/nodes.repository.js';
import { getProject } from '@incus/db/repositories/projects/projects.repository.js';
import { changingReplicasOn } from '@incus/db/repositories/replication/replicas.repository.js';
import { volumeBackups } from '@incus/db/repositories/storage/exports.repository.js';
import { sharedDriverOf } from '@incus/db/repositories/storage/remote-volumes.js';
import { listBuckets } from '@incus/db/repositories/storage/storage-buckets.repository.js';
import { customVolumesOn, findStorageVolume, type StorageVolumeRecord } from '@incus/db/repositories/storage/storage-volume-rows.js';
import type { View } from '@incus/db/store/store.js';
import { link } from '../../core/access/caller.js';
import type { Peers } from '../../core/member/peers.js';
import type { SlicedRead } from '../../core/sliced-read.js';
import { daemonVolumesOf, setDaemonVolume } from '../core/daemon-volumes.js';
import { joined, onMember, projectFlag, shown, type Task, type TaskStep } from '../core/task.js';
import type { Retirement } from './retirement.js';

/** A large image takes its time on the way from one member to another. */
const FETCH_MS = 30 * 60_000;

function heirOfVolume(view: View, heirs: readonly NodeRecord[], volume: StorageVolumeRecord): NodeRecord | undefined {
  const allowed = allowedGroups(getProject(view, volume.project).config);
  return heirs.find(
    ({ id, groups }) =>
      (allowed?.some((group) => groups.includes(group)) ?? true) && findStorageVolume(view, { ...volume, nodeId: id }) === undefined,
  );
}

function planVolume(view: View, { node, heirs }: Retirement, volume: StorageVolumeRecord): Partial<Task> {
  const { project, pool, name } = volume;
  const subject = `${shown(volume)} in pool ${quote(pool)}`;
  if (volumeBackups.list(view, volume.id).length > 0)
    return { obstacles: [`Volume ${subject} has exports that only this server has. Download and delete them`] };
  const heir = heirOfVolume(view, heirs, volume);
  if (heir === undefined) {
    const rename = shellCommand('incus', 'storage', 'volume', 'rename', pool, name, 'NAME', '--target', node.name, ...projectFlag(project));
    return { obstacles: [`The servers that could take volume ${subject} have one of that name. Rename it: ${rename}`] };
  }
  // It goes with its instance.
  if (holdersOf(view, volume).length > 0) return {};
  const url = onMember(link(project, 'storage-pools', pool, 'volumes', 'custom', name), heir.name);
  const body = { name, migration: true, source: { location: node.name } };
  return {
    steps: [
      {
        lines: [`Move volume ${subject} to member ${quote(heir.name)}`],
        make: (run) => run.steps.take({ type: 'send', method: 'POST', url, body }),
      },
    ],
  };
}

/** Its clients have this server in their URL, so it does not move by itself. */
const bucketObstacles = (view: View, { node }: Retirement): string[] =>
  listBuckets(view, { nodeId: node.id }).map(
    (bucket) =>
      `Only this server has bucket ${shown(bucket)}. Export it, import it with --target on a different member, point its clients there, and delete it here`,
  );

const replicaObstacles = (view: View, { node }: Retirement): string[] =>
  changingReplicasOn(view, node.id).some(({ state }) => state === 'diverged')
    ? ['This server has data from a failover that is not saved yet. Wait until "incus replication list" no longer shows it as DIVERGED']
    : [];

function imageSteps(view: View, peers: Peers, { node, heirs: [heir] }: Retirement): TaskStep[] {
  return imagesOnlyOn(view, node.id).map((fingerprint) => ({
    lines: [`Copy image ${fingerprint.slice(0, 12)} to member ${quote(heir.name)}`],
    make: () => peers.call(heir, 'fetchImage', { fingerprint }, { timeoutMs: FETCH_MS }),
  }));
}

export async function planStoredData(read: SlicedRead, client: IncusClient, peers: Peers, retirement: Retirement): Promise<Task> {
  const { node } = retirement;
  const volumes = read.now((view) => customVolumesOn(view, node.id).filter(({ pool }) => sharedDriverOf(view, pool) === undefined));
  const releases = (await daemonVolumesOf(client, node.name, volumes)).map(
    (one): TaskStep => ({
      lines: [`Unset ${one.key}, which empties volume ${shown(one.volume)}`],
      make: (run) => setDaemonVolume(run, one, ''),
    }),
  );
  return joined([
    { obstacles: read.now((view) => [...bucketObstacles(view, retirement), ...replicaObstacles(view, retirement)]) },
    { steps: [...read.now((view) => imageSteps(view, peers, retirement)), ...releases] },
    ...(await read.map(volumes, (view, volume) => planVolume(view, retirement, volume))),
  ]);
}
