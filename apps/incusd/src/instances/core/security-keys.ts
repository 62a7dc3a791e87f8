import { isTrue } from '@incus/api/values/go-text.js';

export const isPrivileged = (config: Readonly<Record<string, string>>): boolean => isTrue(config['security.privileged']);

/** The guest API is on by default. */
export const hasGuestApi = (config: Readonly<Record<string, string>>): boolean =>
  (config['security.guestapi'] ?? '') === '' || isTrue(config['security.guestapi']);
