import { quote } from '@incus/api/values/go-text.js';
import type { AppliedObject, ApplyFailure } from './apply-failures.js';

/** What one member said when it was asked to apply a change. */
export type MemberOutcome =
  | { readonly member: string; readonly kind: 'answered'; readonly failures: readonly ApplyFailure[] }
  | { readonly member: string; readonly kind: 'refused'; readonly reason: string }
  | { readonly member: string; readonly kind: 'offline' };

export interface RolloutReport {
  /** The change is not in effect on a member that is online. */
  readonly errors: readonly string[];
  /** Offline members, and objects that were failing before the change. */
  readonly warnings: readonly string[];
}

const NOUNS: Readonly<Record<AppliedObject['type'], string>> = {
  network: 'network',
  network_address_set: 'address set',
  instance: 'instance',
  storage_pool: 'storage pool',
};

/** Per list. Warnings travel in a header, and 50 members may each have thousands of instances. */
const LINES_MAX = 5;
const REASON_LENGTH_MAX = 400;

/**
 * Sorts the answers of the members into errors and warnings.
 *
 * @param outcomes `member` is empty on a server that is not clustered.
 * @param baseRevision The revision of the database before the change.
 * @param isVisible Whether the client may see an object. Other objects are never named.
 */
export function rolloutReport(
  outcomes: readonly MemberOutcome[],
  baseRevision: number,
  isVisible: (object: AppliedObject) => boolean,
): RolloutReport {
  const errors = new Set<string>();
  const warnings = new Set<string>();
  for (const outcome of outcomes) {
    const who = outcome.member === '' ? 'the server' : `member ${quote(outcome.member)}`;
    if (outcome.kind === 'offline') warnings.add(`${who} is offline and applies the change when it returns`);
    else if (outcome.kind === 'refused') errors.add(`${who} could not apply it: ${shortened(outcome.reason)}`);
    else
      for (const failure of outcome.failures) {
        const object = `${NOUNS[failure.type]} ${quote(failure.name)}`;
        const reason = shortened(failure.reason);
        if (failure.revision > baseRevision)
          errors.add(`${who} could not apply it to ${isVisible(failure) ? `${object}: ${reason}` : 'an object of another project'}`);
        else if (isVisible(failure)) warnings.add(`${who} still cannot configure ${object}: ${reason}`);
      }
  }
  return { errors: firstOf([...errors]), warnings: firstOf([...warnings]) };
}

const firstOf = (lines: readonly string[]): readonly string[] =>
  lines.length > LINES_MAX ? [...lines.slice(0, LINES_MAX), `${lines.length - LINES_MAX} more: see "incus warning list"`] : lines;

const shortened = (text: string): string => (text.length > REASON_LENGTH_MAX ? `${text.slice(0, REASON_LENGTH_MAX)}...` : text);
