import { Inject, Injectable } from '@nestjs/common';
import { Store } from '@incus/db/store/store.js';
import { STACK_SET_PREFIX, type StacksPost } from '@incus/api/server/stack.js';
import { conflict, faultFrom, invalid } from '@incus/base/fault.js';
import { APPLY_KEYS } from '@incus/api/server/apply.js';
import { quote } from '@incus/api/values/go-text.js';
import { Undo } from '@incus/base/undo.js';
import { listPortsOfInstance } from '@incus/db/repositories/networks/mesh.repository.js';
import { findInstance, getInstance, type InstanceRecord } from '@incus/db/repositories/instances/instances.repository.js';
import type { Tx } from '@incus/db/store/store.types.js';
import { keepRenamedService } from '@incus/db/repositories/projects/renamed-services.repository.js';
import { BackupCatalog, type FoundBackup } from '../protection/backups/core/backup-catalog.js';
import { StoreOf } from '../core/store.port.js';
import { BackupRestores } from '../protection/backups/restoring/backup-restores.js';
import { type Run, StackOperations } from '../projects/sets/stack-operations.js';
import { Peers, PeersOf } from '../core/member/peers.js';
import { type Caller, link } from '../core/access/caller.js';
import { Operation } from '../core/operations/operation.js';
import { demandInProject } from '../core/access/authorizer.js';
import { describedInstance, servicesOfBackup, stackOfBackup } from '../protection/backups/restoring/backup-reading.js';
import { HeldSet } from '../projects/sets/held-set.js';
import { progressOf } from '../protection/backups/core/work-order.js';
import { readDefinition, type StackDefinition } from '../protection/backups/core/stack-definition.js';
import { exactUrl, markPrefix, objectUrl } from '../projects/sets/object-names.js';
import { objectsOfSets, type SetObject } from '../projects/sets/set-objects.js';
import { requireFreeName } from '../instances/create/new-instance-planner.js';
import type { Place } from '../protection/backups/restoring/set-volumes.js';
import { leftOutText } from '../protection/backups/core/host-data.js';
import { describedNameOf } from '../projects/sets/set-marks.js';
import { SetWorkflows } from './apply/run/set-workflows.js';
import { recordSource } from './apply/updates/stack-history.js';

/** `POST /1.0/x-stacks`: creates a stack from a backup, on this member. */
@Injectable()
export class StackRestores {
  constructor(
    @StoreOf private readonly store: Store,
    @Inject(BackupCatalog) private readonly catalog: BackupCatalog,
    @Inject(BackupRestores) private readonly restores: BackupRestores,
    @Inject(StackOperations) private readonly runs: StackOperations,
    @Inject(SetWorkflows) private readonly workflows: SetWorkflows,
    @PeersOf private readonly peers: Peers,
  ) {}

  /** @throws Fault */
  async begin(caller: Caller, post: StacksPost): Promise<Operation> {
    if (post.repository === '' || post.backup === '') throw invalid('Name a repository and the ID of a backup');
    demandInProject(caller, 'can_create_instances', caller.project);
    this.peers.gate.require('stackBackups', 'restore a stack');
    const found = await this.catalog.find(caller, post.repository, post.backup);
    const set = STACK_SET_PREFIX + stackOfBackup(found).name;
    return this.runs.begin(caller, { description: 'Restoring stack' }, (run) =>
      this.workflows.run(this.workflows.task, run, set, (_, held) => this.restore(run, held, found, post.pool)),
    );
  }

  private async restore(run: Run, held: HeldSet, found: FoundBackup, pool: string): Promise<void> {
    const { caller, operation, note } = run;
    const work = { progress: progressOf(operation), warn: note, signal: caller.signal };
    const services = servicesOfBackup(found, note);
    const definition = await readDefinition(found, caller.signal);
    const prefix = markPrefix(caller.project, held.record.name);
    const mark = (await describedInstance(found, caller.signal)).config.container.config[APPLY_KEYS.set] ?? '';
    if (!mark.startsWith(prefix))
      throw invalid(`A stack is restored into a project of its former name: ${quote(mark.split('/')[0] ?? '')}`);
    const objects = (): SetObject[] => this.store.readNow((view) => objectsOfSets(view, prefix));
    const before = objects();
    if (before.some(({ kind }) => kind === 'instance'))
      throw conflict('The stack has services. Use --in-place, or take it down with its volumes');
    for (const { backup } of services) this.store.readNow((view) => requireFreeName(view, caller.project, backup.name));
    await Undo.run(async (undo) => {
      undo.add('delete what was restored', async () => {
        for (const one of objects().filter(({ kind, id }) => !before.some((other) => other.kind === kind && other.id === id)))
          await run.finalSteps.send('DELETE', one.location === 'none' ? objectUrl(one) : exactUrl(one));
      });
      for (const network of definition.networks)
        if (!before.some(({ kind, name }) => kind === 'network' && name === network.name)) await createNetwork(run, network);
      const restored = new Map<string, Place>();
      for (const service of services) {
        held.workflow.check();
        await this.restores.createInstance(caller, service, { name: service.backup.name, pool }, work, { restored, undo });
        await held.workflow.transaction((tx) => keepIfRenamed(tx, getInstance(tx, caller.project, service.backup.name), prefix));
      }
    });
    await held.update({ written: { ...held.record.written, ...definition.written } });
    await recordSource(
      { ...run, caller: { ...caller, requestor: { ...caller.requestor, username: definition.author } } },
      held,
      definition.source,
    );
    this.compareAddresses(run, definition);
    if (found.backup.left_out?.length) note(leftOutText(found.backup.left_out));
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
