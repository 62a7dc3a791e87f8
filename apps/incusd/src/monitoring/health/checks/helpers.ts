import { quote } from '@incus/api/values/go-text.js';
import type { HelperStatus } from '@incus/drivers/host/helpers/supervisor.js';
import { link } from '../../../core/access/caller.js';
import { instanceOfKey } from '../../../core/access/qualified-names.js';
import { sending } from '../../../protection/status/mending-actions.js';
import { type Check, type Finding, incus, named, ofEachMember, onHost, READ_LOG } from './check.js';

const isOfInstance = ({ owner }: HelperStatus): boolean => owner === 'container' || owner === 'VM';

const described = ({ serves, device, command }: HelperStatus): string =>
  `${serves}${device === undefined ? '' : ` of device ${quote(device)}`} (${command})`;

/** The supervisor replaces the others. */
const staysOutdated = ({ state, restart }: HelperStatus): boolean => state === 'outdated' && restart !== 'always';

function failing(helper: HelperStatus, member: string): Finding {
  const { name, project } = instanceOfKey(helper.name);
  const owner = isOfInstance(helper) ? ` of instance ${named(name, project)}` : helper.name && ` on ${quote(helper.name)}`;
  return {
    x_code: 'helper-failing',
    severity: helper.pid === undefined ? 'critical' : 'warning',
    entity_url: isOfInstance(helper) ? link(project, 'instances', name) : '',
    message: `The process for ${described(helper)}${owner} has failed ${helper.failures} times in ten minutes: ${helper.reason}`,
    advice: `Look for the cause in the logs ${onHost(member)}. The daemon keeps restarting it`,
    commands: [READ_LOG],
  };
}

function outdated(helper: HelperStatus, member: string): Finding {
  return {
    x_code: 'helper-outdated',
    severity: 'warning',
    message: `The process for ${described(helper)} has run since before an upgrade of its program`,
    advice: `End it ${onHost(member)} when a pause of some seconds does no harm. The daemon starts a new one`,
    commands: [`kill ${helper.pid}`],
  };
}

export const helpers: Check = ofEachMember(({ helpers }, { name }) => [
  ...helpers.filter(({ state }) => state === 'failing').map((helper) => failing(helper, name)),
  ...helpers.filter((helper) => staysOutdated(helper) && !isOfInstance(helper)).map((helper) => outdated(helper, name)),
]);

/** One finding for each instance, with all reasons. */
export const restarts: Check = ofEachMember(({ toRestart, helpers }) => {
  const findings = new Map<string, Finding>();
  const add = ({ project, name }: { readonly project: string; readonly name: string }, reason: string, isLost = false): void => {
    const url = link(project, 'instances', name);
    const former = findings.get(url);
    const command = incus('restart', [name], { project });
    findings.set(url, {
      x_code: 'instance-needs-restart',
      severity: former?.severity ?? (isLost ? 'critical' : 'warning'),
      entity_url: url,
      message: former === undefined ? `Instance ${named(name, project)} ${reason}` : `${former.message}. It ${reason}`,
      advice: 'Restart it',
      commands: [
        sending('Restart the instance', command, 'PUT', link(project, 'instances', name, 'state'), { action: 'restart', timeout: -1 }),
      ],
    });
  };
  for (const helper of helpers.filter(({ state }) => state === 'lost'))
    add(instanceOfKey(helper.name), `has lost the process for ${described(helper)}`, true);
  for (const instance of toRestart)
    add(instance, 'was started by a release before 0.5.0, so it is less confined, and refuses commands and file transfers');
  for (const helper of helpers.filter((one) => staysOutdated(one) && isOfInstance(one)))
    add(instanceOfKey(helper.name), `has an outdated process for ${described(helper)}`);
  return [...findings.values()];
});
