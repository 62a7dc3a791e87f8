import { Inject, Injectable } from '@nestjs/common';
import { invalid } from '@incus/base/fault.js';
import { applyTitle } from '@incus/api/server/apply.js';
import { quote } from '@incus/api/values/go-text.js';
import { listLoadBalancers } from '@incus/db/repositories/networks/network-load-balancers.repository.js';
import type { Store } from '@incus/db/store/store.js';
import { because } from '@incus/base/refusal.js';
import { waitingForwardsOf } from '@incus/db/repositories/stacks/stack-forwards.repository.js';
import { findStack } from '@incus/db/repositories/stacks/stacks.repository.js';
import type { Caller } from '../core/access/caller.js';
import type { Operation } from '../core/operations/operation.js';
import { StoreOf } from '../core/store.port.js';
import { unkeptPaths } from '../instances/oci/image-volumes.js';
import { objectUrl } from '../projects/stacks/object-names.js';
import { demandRequest } from '../projects/stacks/request-rights.js';
import { StackOperations } from '../projects/stacks/stack-operations.js';
import type { Service } from '../projects/stacks/stack-services.js';
import { ApplyWorkflow } from './apply/apply-workflow.js';
import { servicesIn } from './apply/updates/checkpoint-objects.js';
import { objectsOfStack, requireSameStack, stackRefOf } from './stack-ref.js';

/** Deletes the services and networks of a stack. */
@Injectable()
export class StackDown {
  constructor(
    @StoreOf private readonly store: Store,
    @Inject(StackOperations) private readonly runs: StackOperations,
    @Inject(ApplyWorkflow) private readonly applying: ApplyWorkflow,
  ) {}

  /** @throws Fault `not-found`, `forbidden` */
  async begin(caller: Caller, name: string, withVolumes: boolean, id: number): Promise<Operation> {
    const objects = await this.store.read((view) => objectsOfStack(view, caller, name));
    const doomed = objects.filter(({ kind }) => withVolumes || kind !== 'volume');
    if (doomed.length === 0 && !withVolumes)
      throw invalid(
        `Stack ${quote(name)} is down already. Only its volumes and files are left`,
        because('choice-required', '', { label: 'Delete them', flag: '--volumes' }),
      );
    for (const one of doomed) this.store.readNow((view) => demandRequest(view, caller, 'DELETE', objectUrl(one)));
    const stack = this.store.readNow((view) => stackRefOf(view, caller.project, name, { id, snapshot: '' }));
    const networks = doomed.filter(({ kind }) => kind === 'network');
    return this.runs.begin(caller, { description: 'Taking down stack' }, async (run) => {
      const balancers = this.store.readNow((view) => networks.flatMap((network) => listLoadBalancers(view, network.id)));
      await this.applying.run(
        run,
        stack.set,
        async (held) => {
          requireSameStack(stack, held);
          if (!withVolumes) servicesIn(this.store, held).forEach(requireDataOnVolumes);
          const post = {
            set: stack.set,
            prune: true,
            merge: true,
            objects: [],
            discard: doomed.map(applyTitle),
          };
          return { post, facts: { keepsVolumes: !withVolumes }, goesDown: true };
        },
        { acceptsLoss: true },
      );
      const kept = this.store.readNow((view) => waitingForwardsOf(view, findStack(view, caller.project, stack.set)?.id ?? 0));
      const lost = balancers.filter(({ listenAddress }) => !kept.some((one) => one.listenAddress === listenAddress));
      for (const { listenAddress } of withVolumes ? [] : lost)
        run.note(`The load balancer of ${listenAddress} was deleted with its network. Create it again after the next apply`);
    });
  }
}

/** A stack of release 0.2.0 has the `VOLUME`s of its images on its root disks. @throws Fault `invalid` */
function requireDataOnVolumes({ instance }: Service): void {
  const paths = unkeptPaths(instance).join(', ');
  if (paths !== '')
    throw invalid(
      `Nothing was changed. Instance ${quote(instance.name)} keeps data in ${paths}, which is on no volume. Apply the file again, which moves it to one, or delete it with the volumes`,
      because('choice-required', '', { label: 'Delete the data and the volumes', flag: '--volumes' }),
    );
}
