import { rm } from 'node:fs/promises';
import { join } from 'node:path';
import type { JoinNote } from '@incus/db/local/join-note.js';
import type { LocalStore } from '@incus/db/local/local-store.js';
import type { Paths } from '../../config/settings.js';
import type { Log } from '../../log.js';
import type { ServerCertificate } from '../../member/certificate.js';
import { Introducers } from './introducers.js';

/**
 * Settles a join that a crash interrupted: afterwards the server is a member, or standalone as before. If the crash came in the last step,
 * only the cluster knows the outcome, and is asked until it answers.
 */
export async function settleInterruptedJoin(local: LocalStore, paths: Paths, identity: ServerCertificate, log: Log): Promise<void> {
  const note = local.joinNote();
  if (note === undefined) return;
  if (note.isCompleting && (await isMember(note, identity, log))) {
    local.clearJoinNote();
    log.info('the interrupted join had completed: this server is a cluster member');
    return;
  }
  const folder = join(paths.databases, note.folder);
  // A log has a temporary name until it is complete.
  for (const path of [folder, `${folder}.new`, paths.clusterCertificate, paths.clusterKey])
    await rm(path, { recursive: true, force: true });
  local.takeBackJoin();
  log.warn('the join was interrupted: this server is not clustered and can join again');
}

async function isMember({ addresses, certificate, member }: JoinNote, identity: ServerCertificate, log: Log): Promise<boolean> {
  const introducers = new Introducers(addresses, certificate, identity);
  try {
    return await introducers.hasJoinedAfterAll(member, log);
  } finally {
    introducers.close();
  }
}
