import { Fault, type FaultKind } from '@incus/base/fault.js';

/** Why restic failed, where callers act on it. `unreachable`: its back end kept failing. */
export type ResticFailure = 'missing' | 'locked' | 'password' | 'unreachable' | 'other';

export class ResticFault extends Fault {
  constructor(
    readonly failure: ResticFailure,
    message: string,
  ) {
    super(KINDS[failure], message);
  }
}

const KINDS: Readonly<Record<ResticFailure, FaultKind>> = {
  missing: 'unavailable',
  locked: 'conflict',
  password: 'invalid',
  unreachable: 'unavailable',
  other: 'internal',
};

export const failedBy = (error: unknown, failure: ResticFailure): boolean => error instanceof ResticFault && error.failure === failure;

const KEPT_LINES = 8;
const LINE_LENGTH_MAX = 400;

/** One line of restic's standard error. With `--json` some are JSON, in forms that differ between versions. */
export function complaintOf(line: string): { readonly text: string; readonly isOfFile: boolean } {
  const parsed = jsonOf(line) as { message_type?: unknown; message?: unknown; item?: unknown; error?: { message?: unknown } } | undefined;
  if (parsed === undefined) return { text: line.trim(), isOfFile: false };
  const parts = [parsed.item, parsed.message, parsed.error?.message].filter((part) => typeof part === 'string' && part !== '');
  return { text: parts.length === 0 ? line : parts.join(': '), isOfFile: parsed.message_type === 'error' };
}

/** Undefined for a line that is no JSON object. */
export function jsonOf(line: string): object | undefined {
  if (!line.startsWith('{')) return undefined;
  try {
    return JSON.parse(line) as object;
  } catch {
    return undefined;
  }
}

/** The last lines that restic wrote to standard error. */
export class Complaints {
  private readonly lines: string[] = [];

  add(text: string): void {
    // Go prints a stack trace after some errors.
    if (text === '' || /^(github\.com|main\.|runtime\.|golang\.org|\S+\.(go|s):\d+$)/.test(text)) return;
    if (this.lines.push(text.replace(/^Fatal: /, '').slice(0, LINE_LENGTH_MAX)) > KEPT_LINES) this.lines.shift();
  }

  /** @param repository Such as `Backup repository "offsite"`. */
  fault(repository: string, exitCode: number): ResticFault {
    const said = this.lines
      .filter((line, index) => index === this.lines.length - 1 || !/^\w+\(<.*>\) failed: /.test(line))
      .join('; ')
      .replaceAll('\n', '; ');
    if (exitCode === 10)
      return new ResticFault(
        'missing',
        `${repository} is not at its address. If it is a directory, check that it is mounted on this server`,
      );
    if (exitCode === 11) return new ResticFault('locked', `${repository} is locked: ${said}`);
    // restic 0.17.0 has no exit code for it.
    if (exitCode === 12 || said.includes('wrong password or no key found'))
      return new ResticFault('password', `${repository} does not open with this password`);
    return new ResticFault('other', `${repository}: ${said || `restic ended with status ${exitCode}`}`);
  }
}
