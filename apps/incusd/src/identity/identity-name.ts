import { invalid } from '@incus/base/fault.js';
import { quote } from '@incus/api/values/go-text.js';

/** ASCII only: the name travels in headers between members. @throws Fault `invalid` */
export function checkUserName(name: string): void {
  if (/^[A-Za-z0-9][\w.-]{0,62}$/.test(name)) return;
  throw invalid(
    `Invalid user name ${quote(name)}: use at most 63 ASCII letters, digits, dots, dashes and underscores, beginning with a letter or digit`,
  );
}

/** @param what `group` or `token`. @throws Fault `invalid` */
export function checkIdentityName(what: string, name: string): void {
  if (/^[\p{L}\p{N}][\p{L}\p{N}._-]{0,62}$/u.test(name)) return;
  throw invalid(
    `Invalid ${what} name ${quote(name)}: use at most 63 letters, digits, dots, dashes and underscores, beginning with a letter or digit`,
  );
}
