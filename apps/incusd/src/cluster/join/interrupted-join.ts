import { join } from 'node:path';
import type { JoinRecord } from '@incus/db/local/join-record.js';
import type { LocalStore } from '@incus/db/local/local-store.js';
import { rm } from '@incus/drivers/host/lanes/files.js';
import type { Paths } from '../../core/config/settings.js';
import type { Log } from '../../core/log.js';
import type { ServerCertificate } from '../../core/member/certificate.js';
import { Introducers } from './introducers.js';

/**
 * Recovers a join that a crash interrupted: afterwards the server is a member, or standalone as before. If the crash came in the last step,
 * only the cluster knows the outcome, and is asked until it answers.
 */
export async function recoverInterruptedJoin(local: LocalStore, paths: Paths, identity: ServerCertificate, log: Log): Promise<void> {
  const record = local.joinRecord();
  if (record === undefined) return;
  if (record.isCompleting && (await isMember(record, identity, log))) {
    local.clearJoinRecord();
    log.info('the interrupted join had completed: this server is a cluster member');
    return;
  }
  const folder = join(paths.databases, record.folder);
  // A log has a temporary name until it is complete.
  for (const path of [folder, `${folder}.new`, paths.clusterCertificate, paths.clusterKey])
    await rm(path, { recursive: true, force: true });
  local.takeBackJoin();
  log.warn('the join was interrupted: this server is not clustered and can join again');
}

async function isMember({ addresses, certificate, member }: JoinRecord, identity: ServerCertificate, log: Log): Promise<boolean> {
  const introducers = new Introducers(addresses, certificate, identity);
  try {
    return await introducers.hasJoinedAfterAll(member, log);
  } finally {
    introducers.close();
  }
}
