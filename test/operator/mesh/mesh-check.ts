/** Judges the mesh networks after each action of a round. */
import { setTimeout as pause } from 'node:timers/promises';
import { isDeepStrictEqual } from 'node:util';
import { messageOf } from '@incus/base/fault.js';
import type { OperatedCluster } from '../cluster.js';
import { MEMBERS, type World } from '../world.js';
import { leaseLines, type MeshView, type Port, viewMeshes } from './mesh-view.js';
import { changedAddresses, leaseProblems, portProblems } from './port-rules.js';
import { probeProblems } from './probes.js';

/** Other members apply a port after the reply, and a member that has restarted brings up its networks in the background. */
const SETTLE_MS = 15_000;
const LOOK_MS = 250;
/** Pings are slow. They run when the NICs have changed, after these kinds of steps, and after every few others. */
const MAY_BREAK_TRAFFIC = /network|forward|balancer|profile|restart|restore|reboot|member|apply|drill/;
const UNPROBED_MAX = 10;

export class MeshCheck {
  /** After the last action. Undefined if that had a finding. */
  private ports: readonly Port[] | undefined;
  private probed: MeshView | undefined;
  private unprobed = 0;

  constructor(private readonly cluster: OperatedCluster) {}

  /** @param kinds Of the action's commands. */
  async problems(world: World, kinds: readonly string[], wasDisturbed: boolean): Promise<string[]> {
    if (wasDisturbed || ++this.unprobed > UNPROBED_MAX || kinds.some((kind) => MAY_BREAK_TRAFFIC.test(kind))) this.probed = undefined;
    const deadline = Date.now() + SETTLE_MS;
    for (;;) {
      const problems = await this.look(world, kinds).catch((error: unknown) => [messageOf(error)]);
      if (problems.length === 0 || Date.now() > deadline) return problems;
      await pause(LOOK_MS);
    }
  }

  forget(): void {
    this.ports = undefined;
  }

  private async look({ members }: World, kinds: readonly string[]): Promise<string[]> {
    const { cluster, ports: before } = this;
    const view = await viewMeshes(cluster, MEMBERS[0]);
    const problems = [
      ...portProblems(view, Object.keys(members)),
      ...(before === undefined ? [] : changedAddresses(before, view.ports, kinds)),
      ...(isDeepStrictEqual(before, view.ports) ? [] : leaseProblems(view, await leaseLines(cluster, MEMBERS[0], view.networks))),
    ];
    if (problems.length === 0 && cluster.isReal && !isDeepStrictEqual(view, this.probed)) {
      problems.push(...(await probeProblems(cluster, view)));
      this.probed = problems.length === 0 ? view : undefined;
      this.unprobed = 0;
    }
    if (problems.length === 0) this.ports = view.ports;
    return problems;
  }
}
