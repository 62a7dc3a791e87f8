import { quote } from '@incus/api/values/go-text.js';
import { link } from '../../../core/access/caller.js';
import { type Check, incus } from './check.js';

export const notifications: Check = ({ notificationTargets = [] }) =>
  notificationTargets
    .filter(({ error }) => error !== '')
    .map(({ name, error }) => ({
      severity: 'warning',
      entity_url: link('default', 'x-notification-targets', name),
      message: `The last notification to ${quote(name)} failed: ${error}`,
      advice: 'Fix the cause, then test the target',
      commands: [incus('notification show', [name]), incus('notification test', [name])],
    }));
