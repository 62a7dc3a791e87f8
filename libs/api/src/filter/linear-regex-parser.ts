/** Parser for RE2 syntax; see linear-regex.ts. */

import { ClassBuilder, classOfEscape, posixClass, unicodeClass } from './linear-regex-classes.js';

export class RegexSyntaxError extends Error {}

export type RegexNode =
  /** `cost`: how many comparisons the test makes at most. */
  | { readonly kind: 'char'; readonly test: (code: number) => boolean; readonly cost: number }
  /** A zero-width test of the characters before and after a position; -1 at either end of the text. */
  | { readonly kind: 'assert'; readonly test: (before: number, after: number) => boolean }
  | { readonly kind: 'sequence'; readonly parts: readonly RegexNode[] }
  | { readonly kind: 'choice'; readonly options: readonly RegexNode[] }
  | { readonly kind: 'repeat'; readonly body: RegexNode; readonly least: number; readonly most: number | undefined };

/** @throws RegexSyntaxError for an expression that RE2 refuses. */
export const parseRegex = (source: string, ignoreCase: boolean): RegexNode => new Parser(source, ignoreCase).parse();

/** RE2's own bounds. */
const REPEAT_MAX = 1000;
const DEPTH_MAX = 200;

interface Flags {
  readonly ignoreCase: boolean;
  readonly multiLine: boolean;
  readonly dotAll: boolean;
}

const NEWLINE = 10;

class Parser {
  private readonly chars: readonly string[];
  private at = 0;
  private depth = 0;
  private flags: Flags;

  constructor(source: string, ignoreCase: boolean) {
    this.chars = Array.from(source);
    this.flags = { ignoreCase, multiLine: false, dotAll: false };
  }

  parse(): RegexNode {
    const node = this.choice();
    if (this.at < this.chars.length) throw new RegexSyntaxError('unexpected )');
    return node;
  }

  private choice(): RegexNode {
    if (++this.depth > DEPTH_MAX) throw new RegexSyntaxError('expression nests too deeply');
    const options = [this.sequence()];
    while (this.take('|')) options.push(this.sequence());
    this.depth--;
    return options.length === 1 ? (options[0] as RegexNode) : { kind: 'choice', options };
  }

  private sequence(): RegexNode {
    const parts: RegexNode[] = [];
    for (let char = this.peek(); char !== undefined && char !== '|' && char !== ')'; char = this.peek()) {
      const atom = this.atom();
      if (atom !== undefined) parts.push(...this.repeated(atom));
      else if (this.repetition() !== undefined) throw new RegexSyntaxError('missing argument to repetition operator');
    }
    return { kind: 'sequence', parts };
  }

  private repeated(atoms: readonly RegexNode[]): readonly RegexNode[] {
    const bounds = this.repetition();
    const body = atoms.at(-1);
    if (bounds === undefined || body === undefined) return atoms;
    if (this.repetition() !== undefined) throw new RegexSyntaxError('invalid nested repetition operator');
    return [...atoms.slice(0, -1), { kind: 'repeat', body, ...bounds }];
  }

  /** Reads `*`, `+`, `?` or `{n,m}`, greedy or lazy. Laziness does not change whether there is a match. */
  private repetition(): { readonly least: number; readonly most: number | undefined } | undefined {
    const bounds = this.repetitionBounds();
    if (bounds !== undefined) this.take('?');
    return bounds;
  }

  private repetitionBounds(): { readonly least: number; readonly most: number | undefined } | undefined {
    if (this.take('*')) return { least: 0, most: undefined };
    if (this.take('+')) return { least: 1, most: undefined };
    if (this.take('?')) return { least: 0, most: 1 };
    if (this.peek() !== '{') return undefined;
    const [whole, least, comma, most] = /^\{(\d+)(,(\d*))?\}/.exec(this.rest(16)) ?? [];
    // Anything else after a brace is a plain brace.
    if (whole === undefined || least === undefined) return undefined;
    this.at += whole.length;
    const upper = comma === undefined ? Number(least) : most === '' || most === undefined ? undefined : Number(most);
    if (Number(least) > REPEAT_MAX || (upper ?? 0) > REPEAT_MAX || (upper !== undefined && upper < Number(least))) {
      throw new RegexSyntaxError('invalid repeat count');
    }
    return { least: Number(least), most: upper };
  }

  /** @returns Undefined when only flags were read; more than one node for `\Q…\E`. */
  private atom(): readonly RegexNode[] | undefined {
    const char = this.next();
    switch (char) {
      case '(':
        return this.group();
      case '[':
        return [this.bracketClass()];
      case '.':
        return [charNode(this.flags.dotAll ? () => true : (code) => code !== NEWLINE)];
      case '^':
        return [lineStart(this.flags.multiLine)];
      case '$':
        return [lineEnd(this.flags.multiLine)];
      case '\\':
        return this.escape();
      case '*':
      case '+':
      case '?':
        throw new RegexSyntaxError('missing argument to repetition operator');
      default:
        return [this.literal(char)];
    }
  }

  private group(): readonly RegexNode[] | undefined {
    const outer = this.flags;
    if (this.take('?')) {
      const name = /^P?<([A-Za-z0-9_]+)>/.exec(this.rest(80));
      if (name) this.at += name[0].length;
      else if (!this.flagGroup()) return undefined;
    }
    const body = this.choice();
    if (!this.take(')')) throw new RegexSyntaxError('missing )');
    this.flags = outer;
    return [body];
  }

  /** Reads `i-s:` of `(?i-s:…)` or all of `(?i)`. @returns Whether a body follows. */
  private flagGroup(): boolean {
    const [whole, on = '', off, end] = /^([imsU]*)(?:-([imsU]+))?([:)])/.exec(this.rest(20)) ?? [];
    if (whole === undefined || (end === ')' && on === '' && off === undefined)) throw new RegexSyntaxError('invalid group');
    this.at += whole.length;
    const flag = (letter: string, before: boolean): boolean => (off?.includes(letter) ? false : on.includes(letter) || before);
    this.flags = {
      ignoreCase: flag('i', this.flags.ignoreCase),
      multiLine: flag('m', this.flags.multiLine),
      dotAll: flag('s', this.flags.dotAll),
    };
    return end === ':';
  }

  private escape(): readonly RegexNode[] {
    const char = this.next();
    switch (char) {
      case 'A':
        return [lineStart(false)];
      case 'z':
        return [lineEnd(false)];
      case 'b':
        return [wordBoundary(true)];
      case 'B':
        return [wordBoundary(false)];
      case 'Q':
        return this.quoted();
      case 'p':
      case 'P':
        return [charNode(this.folded(this.property(char === 'P')))];
      default: {
        const named = classOfEscape(char);
        return [charNode(this.folded(named ?? exactly(this.escapedCode(char))))];
      }
    }
  }

  private quoted(): readonly RegexNode[] {
    const nodes: RegexNode[] = [];
    while (this.at < this.chars.length) {
      if (this.peek() === '\\' && this.chars[this.at + 1] === 'E') {
        this.at += 2;
        break;
      }
      nodes.push(this.literal(this.next()));
    }
    return nodes.length === 0 ? [{ kind: 'sequence', parts: [] }] : nodes;
  }

  private property(isNegated: boolean): (code: number) => boolean {
    const [whole, caret, braced, single] = /^(?:\{(\^?)([A-Za-z_]+)\}|([A-Za-z]))/.exec(this.rest(60)) ?? [];
    const test = whole === undefined ? undefined : unicodeClass(braced ?? single ?? '');
    if (whole === undefined || test === undefined) throw new RegexSyntaxError('invalid character class range');
    this.at += whole.length;
    const isInverted = isNegated !== (caret === '^');
    return isInverted ? (code) => !test(code) : test;
  }

  /** The character after a backslash, where it stands for one character. */
  private escapedCode(char: string): number {
    const simple = SIMPLE_ESCAPES[char];
    if (simple !== undefined) return simple;
    if (char === 'x') return this.hexCode();
    if (char >= '0' && char <= '7') {
      const [digits = ''] = /^[0-7]{0,2}/.exec(this.rest(2)) ?? [];
      // One digit that is not zero would be a backreference, which RE2 does not support.
      if (char !== '0' && digits === '') throw new RegexSyntaxError('invalid escape sequence');
      this.at += digits.length;
      return Number.parseInt(char + digits, 8);
    }
    if (/^[!-/:-@[-`{-~]$/.test(char)) return char.charCodeAt(0);
    throw new RegexSyntaxError('invalid escape sequence');
  }

  private hexCode(): number {
    const [whole, braced, plain] = /^(?:\{([0-9A-Fa-f]{1,8})\}|([0-9A-Fa-f]{2}))/.exec(this.rest(12)) ?? [];
    const code = Number.parseInt(braced ?? plain ?? '', 16);
    if (whole === undefined || !(code <= 0x10_ffff)) throw new RegexSyntaxError('invalid escape sequence');
    this.at += whole.length;
    return code;
  }

  private bracketClass(): RegexNode {
    const isNegated = this.take('^');
    const builder = new ClassBuilder();
    for (let isFirst = true; isFirst || this.peek() !== ']'; isFirst = false) this.classItem(builder);
    this.at++;
    const test = this.folded((code) => builder.has(code));
    return charNode(isNegated ? (code) => !test(code) : test, builder.size);
  }

  private classItem(builder: ClassBuilder): void {
    const posix = /^\[:(\^?)([a-z]+):\]/.exec(this.rest(20));
    if (posix) {
      const test = posixClass(posix[2] ?? '');
      if (test === undefined) throw new RegexSyntaxError('invalid character class range');
      this.at += posix[0].length;
      builder.addTest(posix[1] === '^' ? (code) => !test(code) : test);
      return;
    }
    const low = this.classCode(builder);
    if (low === undefined) return;
    if (this.peek() !== '-' || this.chars[this.at + 1] === ']' || this.chars[this.at + 1] === undefined) {
      builder.addRange(low, low);
      return;
    }
    this.at++;
    const high = this.classCode(undefined);
    if (high === undefined || high < low) throw new RegexSyntaxError('invalid character class range');
    builder.addRange(low, high);
  }

  /** @returns Undefined when the item was a class such as `\d`, which goes to the builder; at the end of a range that is an error. */
  private classCode(builder: ClassBuilder | undefined): number | undefined {
    const char = this.next();
    if (char !== '\\') return char.codePointAt(0);
    const escaped = this.next();
    const named = escaped === 'p' || escaped === 'P' ? this.property(escaped === 'P') : classOfEscape(escaped);
    if (named === undefined) return this.escapedCode(escaped);
    builder?.addTest(named);
    return undefined;
  }

  private literal(char: string): RegexNode {
    return charNode(this.folded(exactly(char.codePointAt(0) ?? 0)));
  }

  private folded(test: (code: number) => boolean): (code: number) => boolean {
    if (!this.flags.ignoreCase) return test;
    return (code) => {
      const char = String.fromCodePoint(code);
      return test(code) || test(char.toLowerCase().codePointAt(0) ?? 0) || test(char.toUpperCase().codePointAt(0) ?? 0);
    };
  }

  private peek(): string | undefined {
    return this.chars[this.at];
  }

  private next(): string {
    const char = this.chars[this.at];
    if (char === undefined) throw new RegexSyntaxError('unexpected end of expression');
    this.at++;
    return char;
  }

  private take(char: string): boolean {
    if (this.chars[this.at] !== char) return false;
    this.at++;
    return true;
  }

  private rest(charsMax: number): string {
    return this.chars.slice(this.at, this.at + charsMax).join('');
  }
}

const SIMPLE_ESCAPES: Readonly<Record<string, number>> = { a: 7, f: 12, t: 9, n: 10, r: 13, v: 11 };

const charNode = (test: (code: number) => boolean, cost = 1): RegexNode => ({ kind: 'char', test, cost });

const exactly = (wanted: number) => (code: number) => code === wanted;

const lineStart = (isMultiLine: boolean): RegexNode => ({
  kind: 'assert',
  test: (before) => before < 0 || (isMultiLine && before === NEWLINE),
});

const lineEnd = (isMultiLine: boolean): RegexNode => ({
  kind: 'assert',
  test: (_before, after) => after < 0 || (isMultiLine && after === NEWLINE),
});

const isWord = (code: number): boolean => code >= 0 && /^\w$/.test(String.fromCodePoint(code));

const wordBoundary = (isWanted: boolean): RegexNode => ({
  kind: 'assert',
  test: (before, after) => (isWord(before) !== isWord(after)) === isWanted,
});
