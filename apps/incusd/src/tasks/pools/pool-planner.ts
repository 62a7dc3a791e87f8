import { Inject, Injectable } from '@nestjs/common';
import type { EmptyPoolPost } from '@incus/api/server/task.js';
import { quote } from '@incus/api/values/go-text.js';
import { invalid } from '@incus/base/fault.js';
import { shellCommand } from '@incus/base/shell-command.js';
import type { IncusClient } from '@incus/client/incus-client.js';
import { listServers } from '@incus/db/repositories/cluster/nodes.repository.js';
import { findInstanceById } from '@incus/db/repositories/instances/instances.repository.js';
import { getProject } from '@incus/db/repositories/projects/projects.repository.js';
import { planReplication, replicatedIds } from '@incus/db/repositories/replication/replication-plans.js';
import type { BucketRecord } from '@incus/db/repositories/storage/storage-buckets.repository.js';
import { getStoragePool, poolUsersBesideVolumes } from '@incus/db/repositories/storage/storage-pools.repository.js';
import type { Store, View } from '@incus/db/store/store.js';
import { isSharedPool } from '@incus/drivers/storage/registry.js';
import { type Caller, DEFAULT_PROJECT, link } from '../../core/access/caller.js';
import { OwnRequests } from '../../core/http/own-requests.js';
import { type Peers, PeersOf } from '../../core/member/peers.js';
import { type ThisMember, ThisMemberOf } from '../../core/member/this-member.js';
import { SlicedRead } from '../../core/sliced-read.js';
import { StoreOf } from '../../core/store.port.js';
import { BucketMoves } from '../../storage/buckets/bucket-moves.js';
import { absenceObstacles } from '../core/absent-members.js';
import { type DaemonVolume, daemonVolumesOf, setDaemonVolume } from '../core/daemon-volumes.js';
import { updateReplicas } from '../core/replica-waits.js';
import { fewOf, joined, onMember, shown, type Task, type TaskStep } from '../core/task.js';
import { GroupSteps } from './group-steps.js';
import { contentOf, groupsOf, type PoolContent } from './pool-content.js';
import { poolNotes } from './pool-notes.js';
import { bucketObstacles, driverObstacles, type Pools, volumeObstacles } from './pool-obstacles.js';
import { planGrants } from './project-grants.js';
import { hasOwnRoot, moveProfileRoot, pinRoot } from './root-disks.js';

/** Plans `incus storage empty`. */
@Injectable()
export class PoolPlanner {
  constructor(
    @StoreOf private readonly store: Store,
    @ThisMemberOf private readonly thisMember: ThisMember,
    @PeersOf private readonly peers: Peers,
    @Inject(OwnRequests) private readonly requests: OwnRequests,
    @Inject(GroupSteps) private readonly groups: GroupSteps,
    @Inject(BucketMoves) private readonly buckets: BucketMoves,
  ) {}

  /** @throws Fault `not-found`, `invalid` */
  async plan(caller: Caller, post: EmptyPoolPost): Promise<Task> {
    const pools = await this.store.read((view) => poolsOf(view, post));
    const absences = absenceObstacles(this.peers, this.store.readNow(listServers));
    if (absences.length > 0) return joined([{ obstacles: absences }]);
    const [from, to] = [pools.from.name, pools.to.name];
    const read = new SlicedRead(this.store);
    const client = this.requests.clientOf(caller).useProject('');
    const content = await contentOf(read, pools.from);
    const ofDaemons = await this.daemonVolumesIn(client, content);
    const isOfDaemon = ({ id }: { readonly id: number }): boolean => ofDaemons.some(({ volume }) => volume.id === id);
    const volumes = content.volumes.filter((volume) => !isOfDaemon(volume));
    const projects = new Set([...content.instances, ...volumes, ...content.buckets, ...content.profiles].map(({ project }) => project));
    const task = joined([
      { obstacles: read.now((view) => driverObstacles(view, pools, content)) },
      { obstacles: (await read.map(content.volumes, (view, volume) => volumeObstacles(view, pools, volume, isOfDaemon(volume)))).flat() },
      { obstacles: (await read.map(content.buckets, bucketObstacles)).flat() },
      ...(await read.map([...projects], (view, project) => planGrants(getProject(view, project), from, to))),
      { steps: this.profileSteps(pools, content) },
      await this.groups.plan(client, pools, await groupsOf(read, content.instances, volumes)),
      { steps: content.buckets.map((bucket) => this.bucketStep(bucket, to)) },
      { steps: ofDaemons.map((one) => daemonVolumeStep(one, to)) },
    ]);
    if (task.steps.length === 0) return joined([task, await this.leftovers(read, pools)]);
    return joined([task, { notes: await poolNotes(read, pools, content) }]);
  }

  private async daemonVolumesIn(client: IncusClient, { volumes }: PoolContent): Promise<DaemonVolume[]> {
    if (!this.thisMember.isClustered) return daemonVolumesOf(client, '', volumes);
    const found: DaemonVolume[] = [];
    for (const { id, name } of this.store.readNow(listServers)) {
      const own = volumes.filter(({ nodeId }) => nodeId === id);
      found.push(...(await daemonVolumesOf(client, name, own)));
    }
    return found;
  }

  /** They change first, so that new instances go to the new pool. */
  private profileSteps({ from, to }: Pools, { profiles }: PoolContent): TaskStep[] {
    if (profiles.length === 0) return [];
    return [
      {
        lines: profiles.map((profile) => `Give profile ${shown(profile)} its root disk in pool ${quote(to.name)}`),
        make: async (run) => {
          const { instances } = await contentOf(new SlicedRead(this.store), from);
          for (const instance of instances.filter(({ devices }) => !hasOwnRoot(devices))) {
            run.caller.signal.throwIfAborted();
            await pinRoot(run, instance);
          }
          for (const profile of profiles) await moveProfileRoot(run, profile, from.name, to.name);
        },
      },
    ];
  }

  private bucketStep(bucket: BucketRecord, to: string): TaskStep {
    return {
      lines: [`Move bucket ${shown(bucket)}. It refuses requests meanwhile`],
      make: ({ caller }) => this.buckets.move(caller, bucket, to),
    };
  }

  /** What a pool can still be used by when its volumes have gone. */
  private async leftovers(read: SlicedRead, { from }: Pools): Promise<Partial<Task>> {
    const profiles = read
      .now((view) => poolUsersBesideVolumes(view, from))
      .map(({ project, path }) => ({ project, name: path.at(-1) ?? '' }));
    const behind = await read.collect(read.now(replicatedIds), (view, ids) =>
      ids
        .flatMap((id) => findInstanceById(view, id) ?? [])
        .filter((instance) => {
          const { replicas, targets } = planReplication(view, instance, isSharedPool);
          const wanted = replicas.filter(({ nodeId }) => targets.some(({ id }) => id === nodeId));
          return wanted.some(({ volumes }) => volumes.some(({ pool }) => pool === from.name));
        }),
    );
    return {
      obstacles: profiles.map((profile) => `Profile ${shown(profile)} has a disk whose volume is missing from the pool. Remove that disk`),
      steps:
        behind.length === 0
          ? []
          : [{ lines: [`Update the replicas of ${fewOf(behind.map(shown))}`], make: (run) => updateReplicas(this.store, run, behind) }],
    };
  }
}

function poolsOf(view: View, post: EmptyPoolPost): Pools {
  if (post.pool === '' || post.target_pool === '') throw invalid('Name the pool to empty, and the pool that gets its content');
  if (post.pool === post.target_pool) throw invalid('Name a different pool that gets the content');
  const [from, to] = [getStoragePool(view, 0, post.pool), getStoragePool(view, 0, post.target_pool)];
  if (to.status !== 'Created')
    throw invalid(
      `Pool ${quote(to.name)} is not created on every member yet. Run: ${shellCommand('incus', 'storage', 'create', to.name, to.driver)}`,
    );
  return { from, to };
}

/** No move takes a volume that the daemon uses, but a change of its key takes the content. */
function daemonVolumeStep(found: DaemonVolume, to: string): TaskStep {
  const { volume, key, member } = found;
  const { name, description, config } = volume;
  const settings = Object.fromEntries(Object.entries(config).filter(([one]) => one === 'size' || one.startsWith('user.')));
  const urlIn = (pool: string, ...below: string[]): string =>
    onMember(link(DEFAULT_PROJECT, 'storage-pools', pool, 'volumes', 'custom', ...below), member);
  return {
    lines: [`Move volume ${quote(name)}, which is the ${key}${member && ` of member ${quote(member)}`}`],
    async make(run) {
      await run.steps.send('POST', urlIn(to), { body: { name, description, config: settings } });
      await setDaemonVolume(run, found, `${to}/${name}`).catch(async (error: unknown) => {
        await run.finalSteps.send('DELETE', urlIn(to, name));
        throw error;
      });
      await run.finalSteps.send('DELETE', urlIn(volume.pool, name));
    },
  };
}
