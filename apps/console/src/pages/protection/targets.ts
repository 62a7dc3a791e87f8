import type { NotificationType } from '@incus/api/cluster/notification-target.js';
import { path } from '@incus/client/calls.js';

export const TARGETS = '/1.0/x-notification-targets';

export const targetUrl = (name: string, rest = ''): string => `${TARGETS}${path`/${name}`}${rest}`;

export const TYPE_NAMES: Readonly<Record<NotificationType, string>> = { email: 'E-mail', ntfy: 'ntfy', webhook: 'Webhook' };
