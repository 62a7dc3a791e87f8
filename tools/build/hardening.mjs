/** The compiler flags that harden all C and C++ code in the packages. */
import { execFileSync } from 'node:child_process';
import { hasProgram } from '../has-program.mjs';

/** Those of Debian 13 with `hardening=+all`. They also apply on an older distribution, and without dpkg-dev. */
const BASELINE = [
  ...['-fstack-protector-strong', '-fstack-clash-protection', '-Wformat', '-Werror=format-security', '-Wl,-z,relro', '-Wl,-z,now'],
  ...(process.arch === 'x64' ? ['-fcf-protection'] : []),
  ...(process.arch === 'arm64' ? ['-mbranch-protection=standard'] : []),
];
/** Omits the distribution's flags for debugging and optimization. */
const IS_HARDENING = /^-(D_FORTIFY_SOURCE|D_GLIBCXX_ASSERTIONS|f.*-protect|mbranch-protection|Wl,-z,)/;

/** Static: a program starts in half the time, and loads no library from a container's files. */
export const STATIC_PIE = ['-fPIE', '-static-pie'];

export function hardeningFlags() {
  const env = { ...process.env, DEB_BUILD_MAINT_OPTIONS: 'hardening=+all' };
  const dump = hasProgram('dpkg-buildflags') ? execFileSync('dpkg-buildflags', ['--dump'], { env, encoding: 'utf8' }) : '';
  const own = [...dump.matchAll(/^(?:C|CPP|LD)FLAGS=(.*)/gm)]
    .flatMap(([, flags = '']) => flags.split(' '))
    .filter((flag) => IS_HARDENING.test(flag));
  const fortify = own.find((flag) => flag.startsWith('-D_FORTIFY_SOURCE')) ?? '-D_FORTIFY_SOURCE=2';
  // FORTIFY needs the optimizer, and some compilers define a level themselves.
  return [...new Set(['-O2', '-U_FORTIFY_SOURCE', fortify, ...BASELINE, ...own])];
}
