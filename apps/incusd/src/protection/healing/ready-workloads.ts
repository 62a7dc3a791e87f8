import type { LostInstance } from './healing-order.js';

interface Waiting {
  /** The IDs of the services that healing has not tried yet. */
  readonly untried: Set<number>;
  readonly taken: LostInstance[];
}

/** Holds back the start of a service until healing has tried all of its stack, because it may depend on them. */
export class ReadyWorkloads {
  private readonly instances = new Map<number, LostInstance>();
  private readonly waiting = new Map<string, Waiting>();

  /** @param start Gets the instances of one workload that ran and are taken. */
  constructor(
    instances: readonly LostInstance[],
    private readonly start: (instances: readonly LostInstance[]) => void,
  ) {
    for (const instance of instances.filter(({ ran }) => ran)) {
      const waiting = this.waiting.get(instance.workload) ?? { untried: new Set(), taken: [] };
      waiting.untried.add(instance.id);
      this.waiting.set(instance.workload, waiting);
      this.instances.set(instance.id, instance);
    }
  }

  record(tried: readonly number[], taken: readonly number[]): void {
    const workloads = new Set<string>();
    for (const id of new Set([...tried, ...taken])) {
      const instance = this.instances.get(id);
      const waiting = instance && this.waiting.get(instance.workload);
      if (instance === undefined || waiting === undefined) continue;
      waiting.untried.delete(id);
      if (taken.includes(id)) waiting.taken.push(instance);
      if (waiting.untried.size === 0) workloads.add(instance.workload);
    }
    for (const workload of workloads) this.release(workload);
  }

  /** Call when the pass takes nothing more. */
  releaseAll(): void {
    for (const workload of this.waiting.keys()) this.release(workload);
  }

  private release(workload: string): void {
    const taken = this.waiting.get(workload)?.taken.splice(0) ?? [];
    if (taken.length > 0) this.start(taken);
  }
}
