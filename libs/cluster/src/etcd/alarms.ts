import { messageOf } from '@incus/base/fault.js';
import type { LogServiceState } from '../ports/replicated-log.js';
import { type Etcd, isRefusal } from './etcd-api.js';
import { SECOND_MS } from './tuning.js';

export interface Alarms extends Omit<LogServiceState, 'problem'> {
  /** `NOSPACE` or `CORRUPT`. */
  readonly alarms: readonly string[];
}

/** @param etcd Undefined without a connection. */
export async function readAlarms(etcd: Etcd | undefined): Promise<Alarms> {
  if (etcd === undefined) return { alarms: [] };
  try {
    // Without the quota, only the early warning is missing: the alarms are still read.
    const [{ dbSize, errors }, quotaBytes] = await Promise.all([etcd.status(SECOND_MS), etcd.quota(SECOND_MS).catch(() => undefined)]);
    return { alarms: [...new Set(errors.flatMap((error) => /alarm:(\w+)/.exec(error)?.[1] ?? []))], databaseBytes: dbSize, quotaBytes };
  } catch (error) {
    // An etcd with roles may reserve its status for root, which a member should not be.
    return { alarms: [], failure: isRefusal(error, 'forbidden') ? undefined : messageOf(error) };
  }
}
