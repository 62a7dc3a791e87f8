import { Inject, Injectable } from '@nestjs/common';
import { Store } from '@incus/db/store/store.js';
import { STACK_SET_PREFIX, type StacksPost } from '@incus/api/server/stack.js';
import { conflict, faultFrom, invalid } from '@incus/base/fault.js';
import { APPLY_KEYS } from '@incus/api/server/apply.js';
import { quote } from '@incus/api/values/go-text.js';
import { listPortsOfInstance } from '@incus/db/repositories/networks/mesh.repository.js';
import { findInstance, getInstance, type InstanceRecord } from '@incus/db/repositories/instances/instances.repository.js';
import type { Tx } from '@incus/db/store/store.types.js';
import { keepRenamedService } from '@incus/db/repositories/stacks/renamed-services.repository.js';
import { because } from '@incus/base/refusal.js';
import { setWaitingForwards, type WaitingForward, waitingForwardsOf } from '@incus/db/repositories/stacks/stack-forwards.repository.js';
import { BackupCatalog, type FoundBackup } from '../protection/backups/core/backup-catalog.js';
import { StoreOf } from '../core/store.port.js';
import { BackupRestores } from '../protection/backups/restoring/backup-restores.js';
import { type Run, StackOperations } from '../projects/stacks/stack-operations.js';
import { ImageRestores } from '../protection/backups/restoring/image-restores.js';
import { type Caller, link } from '../core/access/caller.js';
import { Operation } from '../core/operations/operation.js';
import { demandInProject } from '../core/access/authorizer.js';
import { describedInstance, servicesOfBackup, stackOfBackup } from '../protection/backups/restoring/backup-reading.js';
import { HeldStack } from '../projects/stacks/held-stack.js';
import { progressOf } from '../protection/backups/core/work-order.js';
import { readDefinition, type StackDefinition } from '../protection/backups/core/stack-definition.js';
import { exactUrl, markPrefix, objectUrl } from '../projects/stacks/object-names.js';
import { objectsOfStacks, type StackObject } from '../projects/stacks/stack-objects.js';
import { requireFreeName } from '../instances/create/new-instance-planner.js';
import type { Place } from '../protection/backups/restoring/set-volumes.js';
import { withOtherMembers } from '@incus/api/storage/backup-runs.js';
import { leftOutText } from '../protection/backups/core/host-data.js';
import { describedNameOf } from '../projects/stacks/stack-marks.js';
import { type CreatedPath, type PathRecorder, removeCreated } from '../protection/backups/restoring/host-restores.js';
import { type StackWorkflowKind, StackWorkflows } from './apply/run/stack-workflows.js';
import { recordSource } from './apply/updates/stack-history.js';
import { restoreStackKeys } from '../protection/backups/restoring/stack-keys.js';
import { isSamePart } from '../projects/stacks/forward-rule.js';
import { restoreForwards } from './apply/service-forwards.js';

interface RestoreState {
  /** The objects that the stack had. Nothing is created until they are saved. */
  readonly before: readonly Pick<StackObject, 'kind' | 'id'>[];
  readonly paths: Readonly<Record<string, CreatedPath>>;
}

interface RestoreRequest {
  readonly found: FoundBackup;
  readonly pool: string;
}

type RestoredStack = HeldStack<Partial<RestoreState>>;

const ADVICE = 'Run "incus stack down --volumes", empty the restored host paths, and restore the stack again';

/** `POST /1.0/x-stacks`: creates a stack from a backup, on this member. */
@Injectable()
export class StackRestores {
  readonly kind: StackWorkflowKind<RestoreState, RestoreRequest>;

  constructor(
    @StoreOf private readonly store: Store,
    @Inject(BackupCatalog) private readonly catalog: BackupCatalog,
    @Inject(BackupRestores) private readonly restores: BackupRestores,
    @Inject(StackOperations) private readonly runs: StackOperations,
    @Inject(StackWorkflows) private readonly workflows: StackWorkflows,
    @Inject(ImageRestores) private readonly images: ImageRestores,
  ) {
    const kind = workflows.define<RestoreState, RestoreRequest>('stack-restore', ADVICE, [
      {
        name: 'create',
        do: (run, held, request) => this.restore(run, held, request),
        undo: (run, held) => this.remove(run, held, Object.values(held.workflow.state.paths ?? {})),
        recover: (run, held) => this.recover(run, held),
      },
    ]);
    this.kind = { ...kind, isLocal: true };
  }

  /** @throws Fault */
  async begin(caller: Caller, post: StacksPost): Promise<Operation> {
    if (post.repository === '' || post.backup === '') throw invalid('Name a repository and the ID of a backup');
    demandInProject(caller, 'can_create_instances', caller.project);
    const found = await this.catalog.find(caller, post.repository, post.backup);
    const set = STACK_SET_PREFIX + stackOfBackup(found).name;
    return this.runs.begin(caller, { description: 'Restoring stack' }, async (run) => {
      await this.workflows.run(this.kind, run, set, { found, pool: post.pool });
      await restoreForwards(this.store, run, set);
    });
  }

  private async restore(run: Run, held: RestoredStack, { found, pool }: RestoreRequest): Promise<void> {
    const { caller, operation, note } = run;
    const work = { progress: progressOf(operation), warn: note, signal: caller.signal };
    const services = servicesOfBackup({ ...found, backup: withOtherMembers(found.backup, found.reachable) }, note);
    const definition = await readDefinition(found, caller.signal);
    const prefix = markPrefix(caller.project, held.record.name);
    const mark = (await describedInstance(found, caller.signal)).config.container.config[APPLY_KEYS.set] ?? '';
    if (!mark.startsWith(prefix))
      throw invalid(`A stack is restored into a project of its former name: ${quote(mark.split('/')[0] ?? '')}`);
    const before = this.store.readNow((view) => objectsOfStacks(view, prefix));
    if (before.some(({ kind }) => kind === 'instance'))
      throw conflict(
        'The stack has services. Restore it in place, or take it down with its volumes',
        because('choice-required', '', { label: 'Restore in place', flag: '--in-place' }),
      );
    for (const { backup } of services) this.store.readNow((view) => requireFreeName(view, caller.project, backup.name));
    const { workflow } = held;
    await workflow.save({ before: before.map(({ kind, id }) => ({ kind, id })) });
    const recordPath: PathRecorder = (created) => workflow.save({ paths: { ...workflow.state.paths, [created.path]: created } });
    for (const network of definition.networks)
      if (!before.some(({ kind, name }) => kind === 'network' && name === network.name)) await createNetwork(run, network);
    const restored = new Map<string, Place>();
    for (const service of services) {
      workflow.check();
      await this.restores.createInstance(caller, service, { name: service.backup.name, pool }, work, { restored, recordPath });
      await workflow.transaction((tx) => keepIfRenamed(tx, getInstance(tx, caller.project, service.backup.name), prefix));
    }
    await this.images.importMissing(caller, found, definition.images, work);
    await held.update({ written: { ...held.record.written, ...definition.written } });
    await recordSource(
      { ...run, caller: { ...caller, requestor: { ...caller.requestor, username: definition.author } } },
      held,
      definition.source,
    );
    await restoreStackKeys(this.store, { project: caller.project, found, policy: definition.policy, rewinds: false }, work);
    const stackId = held.record.id;
    await workflow.transaction((tx) => keepForwards(tx, stackId, definition.forwards));
    this.compareAddresses(run, definition);
    const parts = services.flatMap(({ backup }) => backup.volumes ?? []).map((part) => part.path ?? `${part.pool}/${part.name}`);
    const leftOut = (found.backup.left_out ?? []).filter((name) => !parts.includes(name));
    if (leftOut.length > 0) note(leftOutText(leftOut));
  }

  private async remove({ finalSteps }: Run, held: RestoredStack, paths: readonly CreatedPath[]): Promise<void> {
    const { before } = held.workflow.state;
    if (before === undefined) return;
    const prefix = markPrefix(held.record.project, held.record.name);
    for (const one of this.store.readNow((view) => objectsOfStacks(view, prefix))) {
      if (before.some(({ kind, id }) => kind === one.kind && id === one.id)) continue;
      // A daemon starts its instances before it recovers workflows.
      if (one.kind === 'instance') await finalSteps.take({ type: 'stop', url: objectUrl(one, 'state'), seconds: 1 });
      await finalSteps.send('DELETE', one.location === 'none' ? objectUrl(one) : exactUrl(one));
    }
    for (const path of paths) await removeCreated(path);
  }

  /** Leaves mount points alone: after a reboot, a different disk may be there. */
  private async recover(run: Run, held: RestoredStack): Promise<string | undefined> {
    const paths = Object.values(held.workflow.state.paths ?? {});
    const staged = paths.filter(({ stage }) => stage !== undefined);
    await this.remove(run, held, staged);
    const left = paths.filter((one) => !staged.includes(one)).map(({ path }) => path);
    return left.length === 0 ? undefined : `Empty ${left.join(', ')} before you restore the stack again`;
  }

  /** A NIC's address follows from its MAC address, unless that one was taken then or is taken now. */
  private compareAddresses({ caller, note }: Run, { addresses }: StackDefinition): void {
    for (const { instance, device, ...former } of addresses) {
      const ports = this.store.readNow((view) => listPortsOfInstance(view, findInstance(view, caller.project, instance)?.id ?? 0));
      const port = ports.find((one) => one.device === device);
      for (const field of ['ipv4', 'ipv6'] as const)
        if (port !== undefined && former[field] !== null && port[field] !== former[field])
          note(`Instance ${instance} had the address ${former[field]}. To get it back, set ${field}.address of its NIC ${device}`);
    }
  }
}

/** They are made with the rights of the caller. Those that the stack has kept itself are newer. */
function keepForwards(tx: Tx, stackId: number, saved: readonly WaitingForward[]): void {
  const kept = waitingForwardsOf(tx, stackId);
  setWaitingForwards(tx, stackId, [...kept, ...saved.filter((one) => !kept.some((other) => isSamePart(one, other)))]);
}

function keepIfRenamed(tx: Tx, instance: InstanceRecord, prefix: string): void {
  const mark = instance.config[APPLY_KEYS.set] ?? '';
  const name = describedNameOf(instance);
  if (name !== instance.name && mark.startsWith(prefix)) keepRenamedService(tx, { id: instance.id, mark, name });
}

async function createNetwork({ caller, steps }: Run, network: StackDefinition['networks'][number]): Promise<void> {
  const config = Object.fromEntries(Object.entries(network.config).filter(([key]) => !key.startsWith('volatile.')));
  await steps.send('POST', link(caller.project, 'networks'), { body: { ...network, config } }).catch((error: unknown) => {
    throw faultFrom(`Failed to create network ${quote(network.name)}`, error);
  });
}
