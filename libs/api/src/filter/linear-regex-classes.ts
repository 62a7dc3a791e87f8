/** Character classes of RE2 syntax; see linear-regex.ts. */

export class ClassBuilder {
  private readonly ranges: (readonly [number, number])[] = [];
  private readonly tests: ((code: number) => boolean)[] = [];

  addRange(low: number, high: number): void {
    this.ranges.push([low, high]);
  }

  addTest(test: (code: number) => boolean): void {
    this.tests.push(test);
  }

  get size(): number {
    return this.ranges.length + this.tests.length;
  }

  has(code: number): boolean {
    return this.ranges.some(([low, high]) => code >= low && code <= high) || this.tests.some((test) => test(code));
  }
}

/** `\d`, `\s`, `\w` and their opposites: ASCII only. */
export function classOfEscape(letter: string): ((code: number) => boolean) | undefined {
  const pattern = ESCAPE_CLASSES[letter.toLowerCase()];
  if (pattern === undefined) return undefined;
  const test = testOf(pattern);
  return letter === letter.toLowerCase() ? test : (code) => !test(code);
}

/** The name inside `[:alpha:]`. */
export function posixClass(name: string): ((code: number) => boolean) | undefined {
  const pattern = POSIX_CLASSES[name];
  return pattern && testOf(pattern);
}

/** A general category (`Lu`) or a script (`Greek`). */
export function unicodeClass(name: string): ((code: number) => boolean) | undefined {
  if (name === 'Any') return () => true;
  const property = name.length <= 2 ? name : `Script=${name}`;
  try {
    return testOf(new RegExp(`^\\p{${property}}$`, 'u'));
  } catch {
    // JavaScript throws for an unknown property name.
    return undefined;
  }
}

const testOf =
  (pattern: RegExp) =>
  (code: number): boolean =>
    pattern.test(String.fromCodePoint(code));

const ESCAPE_CLASSES: Readonly<Record<string, RegExp>> = {
  d: /^[0-9]$/,
  s: /^[\t\n\f\r ]$/,
  w: /^[0-9A-Za-z_]$/,
};

const POSIX_CLASSES: Readonly<Record<string, RegExp>> = {
  alnum: /^[0-9A-Za-z]$/,
  alpha: /^[A-Za-z]$/,
  ascii: /^[\x00-\x7f]$/,
  blank: /^[\t ]$/,
  cntrl: /^[\x00-\x1f\x7f]$/,
  digit: /^[0-9]$/,
  graph: /^[!-~]$/,
  lower: /^[a-z]$/,
  print: /^[ -~]$/,
  punct: /^[!-/:-@[-`{-~]$/,
  space: /^[\t\n\v\f\r ]$/,
  upper: /^[A-Z]$/,
  word: /^[0-9A-Za-z_]$/,
  xdigit: /^[0-9A-Fa-f]$/,
};
