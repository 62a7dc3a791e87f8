import type { MovableInstance } from '@incus/scheduler/evacuation.js';

type Subject = Pick<MovableInstance, 'id'>;

/** The members that could not start an instance or its group, so that the next plan tries others. */
export class TargetRefusals {
  private readonly members = new Map<number, Set<string>>();
  private readonly reasons = new Map<number, string>();

  get count(): number {
    return [...this.members.values()].reduce((sum, { size }) => sum + size, 0);
  }

  /** @param reason Undefined: the member has refused a different instance of the group. */
  add({ id }: Subject, member: string, reason?: string): void {
    this.members.set(id, new Set(this.members.get(id)).add(member));
    if (reason !== undefined && !this.reasons.has(id)) this.reasons.set(id, reason);
  }

  /** Of the first member that has refused the instance itself. */
  reasonOf({ id }: Subject): string | undefined {
    return this.reasons.get(id);
  }

  avoiding(instance: MovableInstance): MovableInstance {
    const unfit = new Map(instance.wish.unfit);
    for (const member of this.members.get(instance.id) ?? []) unfit.set(member, 'could not start all that it fails over with');
    return { ...instance, wish: { ...instance.wish, unfit } };
  }
}
