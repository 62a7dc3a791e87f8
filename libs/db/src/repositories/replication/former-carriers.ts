import type { View } from '../../store/store.types.js';
import { completeCopies, type PlannedVolume, type ReplicationPlan } from './replication-plans.js';
import { canHaveCarrier } from './shared-volumes.js';

/** For the plans of a member that is gone for good: a volume that its carrier has not sent yet goes with the newest copy that has it. */
export function withFormerCarriers(view: View, plans: readonly ReplicationPlan[]): readonly ReplicationPlan[] {
  const unsent = plans.flatMap((plan) => plan.volumes.filter((volume) => canHaveCarrier(view, volume) && copiedMs(plan, volume) === 0));
  let result = plans;
  for (const volume of unsent) {
    const [former] = plans.filter((plan) => copiedMs(plan, volume) > 0).sort((a, b) => copiedMs(b, volume) - copiedMs(a, volume));
    if (former !== undefined) result = result.map((plan) => withCarrier(plan, volume, former.instance.id));
  }
  return result;
}

function copiedMs(plan: ReplicationPlan, volume: PlannedVolume): number {
  const [newest] = completeCopies({ ...plan, volumes: [...plan.volumes.slice(0, 1), volume] });
  return newest === undefined ? 0 : Date.parse(newest.takenAt);
}

function withCarrier(plan: ReplicationPlan, volume: PlannedVolume, carrierId: number): ReplicationPlan {
  const volumes = plan.volumes.filter(({ id }) => id !== volume.id);
  const shared = plan.shared.filter((one) => one.volume.id !== volume.id);
  if (plan.instance.id === carrierId) return { ...plan, volumes: [...volumes, volume], shared };
  return volumes.length === plan.volumes.length ? plan : { ...plan, volumes, shared: [...shared, { volume, carrierId, users: [] }] };
}
