import { groupedBy } from '@incus/base/grouped-by.js';
import type { CheckStatus, HostCheck } from '@incus/api/host/doctor.js';
import type { Member } from '../facts/cluster-facts.js';
import { type Check, incus, type Notes, onHost } from './check.js';

const checksOf = ({ answer }: Member, status: CheckStatus): HostCheck[] =>
  answer.kind === 'facts' ? (answer.facts.host.doctor ?? []).filter((check) => check.status === status) : [];

const runDoctor = ({ name }: Member): string => incus('admin doctor', [], { target: name });

/** What a host needs and lacks. */
export const doctorErrors: Check = ({ members }) =>
  members.flatMap((member) =>
    checksOf(member, 'error').map(({ name, detail, advice }) => ({
      x_code: 'host-check-failed',
      severity: 'warning',
      member: member.name,
      message: `The host fails the check "${name}": ${detail}`,
      advice: `${advice || 'Fix the cause'} (${onHost(member.name)}). Then run doctor, which updates this finding`,
      commands: [runDoctor(member)],
    })),
  );

/** One note for the members that lack the same optional features. */
export const doctorWarnings: Notes = ({ members }) => {
  const namesOf = (member: Member): string =>
    checksOf(member, 'warning')
      .map(({ name }) => name)
      .join(', ');
  const groups = groupedBy(
    members.filter((member) => namesOf(member) !== ''),
    namesOf,
  );
  return [...groups].map(([names, [first, ...more]]) => ({
    x_code: 'host-check-warning',
    member: more.length === 0 ? first.name : '',
    message: `${more.length === 0 ? 'The host lacks' : `${more.length + 1} hosts lack`} optional features: ${names}`,
    advice: 'Install those that you need',
    commands: [runDoctor(first)],
  }));
};
