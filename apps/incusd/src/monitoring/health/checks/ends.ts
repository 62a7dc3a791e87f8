import { link } from '../../../core/access/caller.js';
import type { RecentFailure } from '../../../core/member/member-facts.js';
import { type Action, sending } from '../../../protection/status/mending-actions.js';
import { type Check, counted, incus, named, ofEachMember } from './check.js';

export const inSentence = (message: string): string => message.charAt(0).toLowerCase() + message.slice(1);

/** The command that helps, as a button if it raises the memory limit. */
export function remedyCommands({ project, name, end }: RecentFailure): (string | Action)[] {
  const { raised_limit: raisedLimit } = end;
  if (end.command === undefined) return [];
  if (raisedLimit === undefined) return [end.command];
  const body = { config: { 'limits.memory': raisedLimit } };
  return [sending(`Raise the memory limit to ${raisedLimit}`, end.command, 'PATCH', link(project, 'instances', name), body)];
}

/** Failures that the check `instance` does not report, mostly because the instance runs again. */
export const ends: Check = ofEachMember(({ recentFailures }) =>
  recentFailures.map((failure) => {
    const { project, name, end } = failure;
    const state = end.action === 'restart' ? `was restarted ${counted(end.restarts, 'time')} in a row` : 'is stopped';
    return {
      x_code: end.reason === 'out-of-memory' ? 'instance-out-of-memory' : 'instance-restarting',
      severity: 'warning',
      entity_url: link(project, 'instances', name),
      message: `Instance ${named(name, project)} ${state}: ${inSentence(end.message)}`,
      advice: `${end.advice ?? 'Read its last output'}. This finding ends an hour after the last failure`,
      commands: [...remedyCommands(failure), incus('info', [name], { project })],
    };
  }),
);
