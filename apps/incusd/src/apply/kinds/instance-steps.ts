import type { ApplyCondition, ApplyName, ApplyObject, ApplyStep } from '@incus/api/server/apply.js';
import type { InstanceRecord } from '@incus/db/repositories/instances/instances.repository.js';
import { objectUrl } from '../core/object-names.js';

const STOP_SECONDS = 30;
/** Without a health check, a program that has run this long after a change counts as working. */
const TRIAL_SECONDS = 3;

const stateUrl = (instance: ApplyName): string => objectUrl(instance, 'state');

export const startStep = (instance: ApplyName): ApplyStep => ({ type: 'start', url: stateUrl(instance) });

export const trialStep = (instance: ApplyName): ApplyStep => ({ type: 'wait', url: stateUrl(instance), seconds: TRIAL_SECONDS });

export function stopStep(instance: ApplyName, { expandedConfig }: Pick<InstanceRecord, 'expandedConfig'>): ApplyStep {
  const seconds = Math.max(1, Number(expandedConfig['boot.host_shutdown_timeout'] || STOP_SECONDS));
  return { type: 'stop', url: stateUrl(instance), seconds };
}

export const completionStep = (instance: ApplyName): ApplyStep => ({ type: 'complete', url: stateUrl(instance) });

export const healthStep = (instance: ApplyName): ApplyStep => ({ type: 'wait', url: stateUrl(instance), seconds: 0 });

const CONDITIONS: Readonly<Record<ApplyCondition, (instance: ApplyName) => ApplyStep[]>> = {
  started: () => [],
  healthy: (instance) => [healthStep(instance)],
  completed: (instance) => [completionStep(instance)],
};

export const startSteps = (instance: ApplyObject): ApplyStep[] => [
  ...instance.depends_on.flatMap((name) =>
    CONDITIONS[(Object.hasOwn(instance.waits_for, name) && instance.waits_for[name]) || 'healthy']({ ...instance, name }),
  ),
  startStep(instance),
];
