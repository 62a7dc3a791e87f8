import { invalid } from '@incus/base/fault.js';
import { quote } from '@incus/api/values/go-text.js';

/** @param what `group` or `token`. @throws Fault `invalid` */
export function checkIdentityName(what: string, name: string): void {
  if (/^[\p{L}\p{N}][\p{L}\p{N}._-]{0,62}$/u.test(name)) return;
  throw invalid(
    `Invalid ${what} name ${quote(name)}: use at most 63 letters, digits, dots, dashes and underscores, beginning with a letter or digit`,
  );
}
