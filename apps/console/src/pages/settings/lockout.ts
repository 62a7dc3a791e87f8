import type { ConfigMap } from '@incus/api/values/config-map.js';

export interface Connection {
  /** `auth_user_method` of the server. `unix` is `incus webui` on the server itself. */
  readonly method: string;
  /** Whether the edited member serves this page. */
  readonly isToThisMember: boolean;
}

const OF_OIDC = /^(oidc\.(issuer|audience|claim|client\.(id|secret)|groups\.claim)|(authorization\.)?openfga\..+)$/;

/** The changed keys that can end this browser's access. */
export function lockingKeys(before: ConfigMap, after: ConfigMap, { method, isToThisMember }: Connection): string[] {
  if (method === 'unix') return [];
  const isRisky = (key: string, value: string): boolean => {
    if (key === 'core.https_address') return isToThisMember;
    if (key === 'core.https_trusted_proxy') return true;
    if (key === 'authorization.scriptlet') return value !== '';
    if (key === 'core.trust_ca_certificates') return method === 'tls' && value !== 'true';
    if (key === 'authorization.client.oidc') return method === 'oidc' && value !== 'allow';
    if (/^authorization\.client\.(default|tls)/.test(key)) return value !== '' && value !== 'allow';
    return method === 'oidc' && OF_OIDC.test(key);
  };
  return Object.keys({ ...before, ...after }).filter((key) => (before[key] ?? '') !== (after[key] ?? '') && isRisky(key, after[key] ?? ''));
}
