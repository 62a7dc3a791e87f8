/**
 * The rule of a configuration key: its check, whether a restricted project may set it, and who may read it. Tables of keys take only
 * rules, so the compiler refuses a key that declares neither (decision 73).
 */
import type { Check } from './value-checks.js';
import type { NamingCheck } from './key-references.js';

/** `free-form`: viewers see it, but support bundles leave it out. `secret`: hidden from viewers and in the plans of `incus apply` too. */
export type Secrecy = 'plain' | 'free-form' | 'secret';

/** What a restricted project needs for a key. */
export interface Guard {
  /** The keys of a project that can allow it. */
  readonly by: readonly string[];
  /**
   * `on-change`: a new value needs one of `by` set to `allow`; a stored one stays usable.
   * `always`: as in Incus, every write judges the whole project.
   * `by-own-rule`: the value names things, which a rule of its own compares with the project's lists.
   * `administrators`: tenants cannot write the object at all.
   */
  readonly judged: 'on-change' | 'always' | 'by-own-rule' | 'administrators';
  /** Values that need nothing. @param object The configuration or device that has the value. */
  readonly isHarmless?: (value: string, object: Readonly<Record<string, string>>) => boolean;
  /** Replaces the usual refusal. */
  readonly reason?: string;
}

export type KeyRule = NamingCheck & { readonly guard: Guard | undefined; readonly secrecy: Secrecy };
export type KeyRules = Readonly<Record<string, KeyRule>>;

const rule = (check: NamingCheck, guard: Guard | undefined, secrecy: Secrecy): KeyRule =>
  Object.assign((value: string) => check(value), { guard, secrecy, references: check.references });

/** No value reaches the host or other projects, and none is secret. */
export const safe = (check: Check): KeyRule => rule(check, undefined, 'plain');

/** Safe for tenants, who put what they like into it. */
export const freeForm = (check: Check): KeyRule => rule(check, undefined, 'free-form');

/** Safe for tenants, and a usual place for passwords. */
export const secret = (check: Check): KeyRule => rule(check, undefined, 'secret');

export const guarded = (guard: Guard, check: Check, secrecy: Secrecy = 'plain'): KeyRule => rule(check, guard, secrecy);

/** Of an object that no tenant can write, such as a pool or a bridge. */
export const admin = (check: Check, secrecy: Secrecy = 'plain'): KeyRule => rule(check, { by: [], judged: 'administrators' }, secrecy);

export const byOwnRule = (...by: string[]): Guard => ({ by, judged: 'by-own-rule' });

export const onChange = (by: readonly string[], isHarmless?: Guard['isHarmless']): Guard => ({
  by,
  judged: 'on-change',
  ...(isHarmless && { isHarmless }),
});

/** No restricted project can allow it. */
export const NEVER: Guard = onChange([]);

/** The rule of a key in a table whose patterns have `NAME` for one part, such as `tunnel.NAME.port`. */
export function ruleIn(rules: KeyRules, key: string): KeyRule | undefined {
  const name = [
    key,
    key
      .split('.')
      .map((part, at, all) => (at === all.length - 2 ? 'NAME' : part))
      .join('.'),
  ].find((one) => Object.hasOwn(rules, one));
  return name === undefined ? undefined : rules[name];
}
