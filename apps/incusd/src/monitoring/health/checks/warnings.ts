import { groupedBy } from '@incus/base/grouped-by.js';
import { isLastingWarning, WARNING_TYPES, type WarningKind } from '@incus/api/server/warning-types.js';
import type { WarningRecord } from '@incus/db/repositories/server/warnings.repository.js';
import { link } from '../../../core/access/caller.js';
import type { ClusterFacts } from '../facts/cluster-facts.js';
import { type Check, counted, type Finding, incus, named, type Notes } from './check.js';
import { sending } from '../../../protection/status/mending-actions.js';

const OF_PROTECTION: ReadonlySet<WarningKind> = new Set([
  'failedOver',
  'guestFrozen',
  'guestKilled',
  'stackStays',
  'watchdogNotArmed',
] as const);

export const warningFinding = ({ uuid, kind, location, entity, message }: WarningRecord): Finding => ({
  x_code: 'stored-warning',
  severity: kind === 'diskFull' || kind === 'storagePoolUnavailable' ? 'critical' : 'warning',
  ...(OF_PROTECTION.has(kind) && { protection: true }),
  member: location,
  entity_url: entity === undefined ? '' : link(entity.project, ...entity.path),
  message: `${WARNING_TYPES[kind].text}${entity === undefined ? '' : ` (${named(entity.path.at(-1) ?? '', entity.project)})`}: ${message}`,
  advice: isLastingWarning(kind)
    ? 'Check the service and its data, and then acknowledge the warning'
    : 'Fix the cause, or acknowledge the warning if you accept it',
  commands: [
    incus('warning show', [uuid]),
    sending('Acknowledge', incus('warning acknowledge', [uuid]), 'PUT', link('default', 'warnings', uuid), { status: 'acknowledged' }),
  ],
});

const findingOf = ({ self }: ClusterFacts, warning: WarningRecord): Finding =>
  warningFinding(self === '' ? { ...warning, location: '' } : warning);

const isDiskChecked = ({ members, self }: ClusterFacts, member: string): boolean =>
  members.some(({ name, isFull, answer }) => (self === '' || name === member) && (isFull || answer.kind === 'facts'));

/** Warnings of high severity and failed autostarts. Backups have their own check. */
export const isFinding = ({ kind }: WarningRecord): boolean =>
  (WARNING_TYPES[kind].severity === 'high' || kind === 'autostartFailure') && kind !== 'backupFailed';

export const warnings: Check = (facts) =>
  facts.warnings
    .filter((warning) => isFinding(warning) && !isLastingWarning(warning.kind) && warning.kind !== 'differencesFound')
    .filter(({ kind, location }) => kind !== 'diskFull' || !isDiskChecked(facts, location))
    .map((warning) => findingOf(facts, warning));

/** Freezes, kills and failovers. No check of the present state replaces them. */
export const lastingWarnings: Check = (facts) =>
  facts.warnings.filter(({ kind }) => isLastingWarning(kind)).map((warning) => findingOf(facts, warning));

/** What the last `incus admin verify` has left. */
export const differences: Check = (facts) =>
  facts.warnings
    .filter(({ kind }) => kind === 'differencesFound')
    .map((warning) => {
      const finding = findingOf(facts, warning);
      const advice = 'Fix the causes and verify again, or acknowledge the warning if you accept them';
      return { ...finding, advice, commands: [incus('admin verify'), ...finding.commands] };
    });

/** One note for each kind of warning that is no finding. */
export const minorWarnings: Notes = (facts) => {
  const minor = facts.warnings.filter((warning) => !isFinding(warning) && warning.kind !== 'backupFailed');
  return [...groupedBy(minor, ({ kind }) => kind)].map(([, [first, ...more]]) => {
    const note = findingOf(facts, first);
    if (more.length === 0) return note;
    const message = `${note.message} (and ${counted(more.length, 'more warning')} of this type)`;
    return { ...note, member: '', entity_url: '', message, commands: [incus('warning list')] };
  });
};
