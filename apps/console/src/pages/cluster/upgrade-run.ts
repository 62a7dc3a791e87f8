import { RollingUpgrade, UPGRADE_DEFAULTS, type UpgradePlan } from '@incus/client/rolling-upgrade.js';
import { Cell } from '../../api/cell.js';
import { client } from '../../api/client.js';
import { countOf } from '../../text/format.js';
import { startTask, type TaskContext } from '../../tray/tasks.js';

export interface UpgradeRun {
  readonly plan: UpgradePlan;
  /** The name of the member that is being upgraded, or at which the upgrade ended. */
  readonly current?: string | undefined;
  /** The new release of each upgraded member. */
  readonly done: ReadonlyMap<string, string>;
  /** Absent while it runs. */
  readonly end?: { readonly summary: string } | { readonly error: unknown };
}

/** The latest upgrade that this tab has led. It is outside React, so that it continues while the user looks at other pages. */
export const upgradeRun = new Cell<UpgradeRun | undefined>(undefined);

const change = (fields: Partial<UpgradeRun>): void => upgradeRun.set({ ...upgradeRun.get()!, ...fields });

export const rolling = new RollingUpgrade(client, {
  settleMs: UPGRADE_DEFAULTS.settleSeconds * 1000,
  timeoutMs: UPGRADE_DEFAULTS.timeoutSeconds * 1000,
  onMember: ({ name, release }, phase) =>
    change(phase === 'begun' ? { current: name } : { current: undefined, done: new Map(upgradeRun.get()?.done).set(name, release) }),
});

/** Resolves when the upgrade has begun. @throws Error if the plan has problems by now */
export async function startUpgrade(): Promise<void> {
  const plan = await rolling.checkedPlan();
  upgradeRun.set({ plan, done: new Map() });
  // The members cannot stop in the middle of their commands.
  void startTask({ title: 'Upgrade', link: '/upgrade', canCancel: false, run: (task) => lead(plan, task) });
}

async function lead(plan: UpgradePlan, { progress }: TaskContext): Promise<void> {
  const unsubscribe = upgradeRun.subscribe(() => {
    const { current, done } = upgradeRun.get()!;
    if (current !== undefined)
      progress(
        current === '' ? 'Upgrading this server' : `Upgrading ${current}, ${done.size + 1} of ${countOf(plan.steps.length, 'member')}`,
        done.size / plan.steps.length,
      );
  });
  try {
    change({ end: { summary: await rolling.run(plan) } });
  } catch (error) {
    change({ end: { error } });
    throw error;
  } finally {
    unsubscribe();
  }
}
