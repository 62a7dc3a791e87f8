import { RollingUpgrade, UPGRADE_DEFAULTS, type UpgradePlan } from '@incus/client/rolling-upgrade.js';
import { Cell } from '../../api/cell.js';
import { client } from '../../api/client.js';
import { notify } from '../../api/notifications.js';
import { refreshQueries } from '../../api/queries.js';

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

const askBeforeLeaving = (event: BeforeUnloadEvent): void => event.preventDefault();

/** Resolves when the upgrade has begun. @throws Error if the plan has problems by now */
export async function startUpgrade(): Promise<void> {
  const plan = await rolling.checkedPlan();
  upgradeRun.set({ plan, done: new Map() });
  void lead(plan);
}

async function lead(plan: UpgradePlan): Promise<void> {
  addEventListener('beforeunload', askBeforeLeaving);
  const end = await rolling.run(plan).then(
    (summary) => ({ summary }),
    (error: unknown) => ({ error }),
  );
  removeEventListener('beforeunload', askBeforeLeaving);
  change({ end });
  if (!location.pathname.endsWith('/upgrade'))
    notify('error' in end ? 'The upgrade has stopped. Its page says why' : end.summary, 'error' in end ? 'warning' : 'good');
  await refreshQueries('actions');
}
