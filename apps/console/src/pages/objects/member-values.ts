import type { ConfigMap } from '@incus/api/values/config-map.js';
import { assignments, withoutEmpty } from '../../text/commands.js';

/** The keys of a new pool or network, as its form has them. */
export interface MemberValues {
  readonly all: ConfigMap;
  /** By member, if the user wants them to differ. These replace those of `all`. */
  readonly each?: Readonly<Record<string, ConfigMap>> | undefined;
}

export interface Creation {
  /** For the request. */
  readonly body: { readonly config: ConfigMap; readonly x_member_config?: Record<string, ConfigMap> };
  /** For `incus … create`. */
  readonly words: readonly string[];
}

/** A cluster takes member-specific keys only by member, even if all have the same value. @param members None on a single server. */
export function creationOf({ all, each }: MemberValues, members: readonly string[], memberKeys: ReadonlySet<string>): Creation {
  const isOwn = (key: string): boolean => members.length > 0 && memberKeys.has(key);
  const config = keysWhere(withoutEmpty(all), (key) => !isOwn(key));
  const own = members
    .map((member) => [member, withoutEmpty({ ...keysWhere(all, isOwn), ...each?.[member] })] as const)
    .filter(([, values]) => Object.keys(values).length > 0);
  return {
    body: own.length === 0 ? { config } : { config, x_member_config: Object.fromEntries(own) },
    words: [
      ...assignments(config),
      ...own.flatMap(([member, values]) => assignments(values).map((one) => `--member-config=${member}:${one}`)),
    ],
  };
}

export const keysWhere = (config: ConfigMap, isKept: (key: string) => boolean): ConfigMap =>
  Object.fromEntries(Object.entries(config).filter(([key]) => isKept(key)));
