import { because } from '@incus/base/refusal.js';
import { shortBackupId } from '@incus/db/repositories/backups/backup-records.repository.js';
import { Findings } from '../jobs/job-claims.js';

/** Data that a backup does not hold, although the user has not excluded it. */
export interface Lack {
  /** A volume as `POOL/NAME`, a path, or a service. */
  readonly name: string;
  /** With the next step. */
  readonly reason: string;
}

const SHOW_GAPS = { label: 'See what is protected', command: 'incus protection list' };

export const lackText = ({ name, reason }: Lack): string => `It lacks ${name}: ${reason}`;

/** @param sentences One for each thing that the backup lacks. */
export const incompleteBackup = (id: string, sentences: readonly string[]): Findings =>
  new Findings(
    [`Backup ${shortBackupId(id)} is stored, but incomplete`, ...sentences].join('. '),
    because('choice-required', '', SHOW_GAPS),
  );
