import { Fault } from '@incus/base/fault.js';
import type { InstanceAction, InstanceStatePut } from '@incus/api/instances/instance-state.js';
import type { InstanceRecord } from '@incus/db/repositories/instances/instances.repository.js';
import { GRACE_KEY } from '@incus/api/server/stack.js';
import type { Activity } from '../core/instance-runtime.js';

/** The default time for a clean shutdown. */
export const STOP_TIMEOUT_MS = 600_000;

/** The default of `boot.host_shutdown_timeout`. */
const HOST_SHUTDOWN_TIMEOUT_S = '30';

/** The description of each action's operation. */
export const DESCRIPTIONS: Readonly<Record<InstanceAction, string>> = {
  start: 'Starting instance',
  stop: 'Stopping instance',
  restart: 'Restarting instance',
  freeze: 'Freezing instance',
  unfreeze: 'Unfreezing instance',
};

/** A start without options. */
export const PLAIN_START: InstanceStatePut = { action: 'start', timeout: -1, force: false, stateful: false };

/** @throws Fault `invalid` */
export function actionOf({ action }: InstanceStatePut): InstanceAction {
  if (!Object.hasOwn(DESCRIPTIONS, action)) throw new Fault('invalid', `Unknown action: '${action}'`);
  return action as InstanceAction;
}

/** Whether the request waits for a clean shutdown. */
export const waitsForGuest = ({ action, force, stateful }: InstanceStatePut): boolean =>
  !force && (action === 'restart' || (action === 'stop' && !stateful));

/** A negative timeout becomes 0, which selects the default. */
export const timeoutMsOf = ({ force, timeout }: InstanceStatePut): number => (force ? 0 : Math.max(0, timeout) * 1000);

/** The time for a clean shutdown when the host goes down or the instance is moved; 0: none. */
export const hostShutdownMs = (instance: Pick<InstanceRecord, 'expandedConfig'>): number =>
  Number(instance.expandedConfig['boot.host_shutdown_timeout'] ?? HOST_SHUTDOWN_TIMEOUT_S) * 1000;

/** The same for a stop that only the owner waits for, so a tenant may choose it. */
export function ownStopMs(instance: Pick<InstanceRecord, 'expandedConfig'>): number {
  const { 'boot.host_shutdown_timeout': limit, [GRACE_KEY]: grace = '' } = instance.expandedConfig;
  return !limit && /^\d{1,5}$/.test(grace) ? Number(grace) * 1000 : hostShutdownMs(instance);
}

/** Whether a forced stop or restart has nothing left to do, because the activity that it cut short had the same result. */
export const isDoneByKill = (action: InstanceAction, interrupted: Activity | undefined, isRunning: boolean): boolean =>
  interrupted !== undefined && (action === 'stop' ? !isRunning : isRunning && interrupted === 'restart');
