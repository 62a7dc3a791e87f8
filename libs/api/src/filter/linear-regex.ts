/**
 * Regular expressions with the syntax of RE2, matched in time linear in the text.
 *
 * Filters take expressions from clients. JavaScript's own engine backtracks, so one request with `(a+)+$` would stop the daemon's
 * event loop; and it accepts expressions that Go refuses, which Incus compares as plain text. This engine is a Thompson automaton
 * that only reports whether there is a match. docs/decisions/0027-libraries.md says why it is not re2js.
 */

import { type RegexNode, RegexSyntaxError, parseRegex } from './linear-regex-parser.js';

export interface LinearRegex {
  /** Whether the expression matches anywhere in the text. */
  test(text: string): boolean;
}

/** Receives the number of steps taken, and throws to abort. Even linear matching can take billions of steps (states times characters). */
export type StepMeter = (steps: number) => void;

/** @returns Undefined when RE2 would refuse the expression, or it is beyond `STEPS_MAX`. */
export function compileRegex(
  source: string,
  options: { readonly ignoreCase: boolean; readonly meter?: StepMeter },
): LinearRegex | undefined {
  const { meter = () => undefined } = options;
  try {
    const program = new Compiler(meter).compile(parseRegex(source, options.ignoreCase));
    return { test: (text) => run(program, text, meter) };
  } catch (error) {
    if (error instanceof RegexSyntaxError) return undefined;
    throw error;
  }
}

/** Largest automaton. A match costs at most this many comparisons per character; repetitions such as `x{1000}` are unrolled. */
const STEPS_MAX = 5_000;

type Step =
  | Extract<RegexNode, { kind: 'char' }>
  | { readonly kind: 'assert'; readonly test: (before: number, after: number) => boolean }
  | { kind: 'split'; first: number; second: number }
  | { readonly kind: 'match' };

class Compiler {
  private readonly steps: Step[] = [];

  constructor(private readonly meter: StepMeter) {}

  compile(node: RegexNode): readonly Step[] {
    this.emit(node);
    this.push({ kind: 'match' });
    return this.steps;
  }

  /** Appends steps that fall through to the next step when they are done. */
  private emit(node: RegexNode): void {
    this.meter(1);
    switch (node.kind) {
      case 'char':
      case 'assert':
        this.push(node);
        return;
      case 'sequence':
        for (const part of node.parts) this.emit(part);
        return;
      case 'choice':
        this.emitChoice(node.options);
        return;
      case 'repeat':
        this.emitRepeat(node.body, node.least, node.most);
        return;
      default:
        node satisfies never;
    }
  }

  private emitChoice(options: readonly RegexNode[]): void {
    const exits: { kind: 'split'; first: number; second: number }[] = [];
    for (const [index, option] of options.entries()) {
      const isLast = index === options.length - 1;
      const fork = isLast ? undefined : this.fork();
      this.emit(option);
      if (!isLast) exits.push(this.fork());
      if (fork !== undefined) fork.second = this.steps.length;
    }
    for (const exit of exits) exit.first = exit.second = this.steps.length;
  }

  private emitRepeat(body: RegexNode, least: number, most: number | undefined): void {
    for (let done = 0; done < least; done++) this.emit(body);
    if (most === undefined) {
      const start = this.steps.length;
      const fork = this.fork();
      this.emit(body);
      const back = this.fork();
      back.first = back.second = start;
      fork.second = this.steps.length;
      return;
    }
    const forks = [];
    for (let done = least; done < most; done++) {
      forks.push(this.fork());
      this.emit(body);
    }
    for (const fork of forks) fork.second = this.steps.length;
  }

  /** Appends a split whose first branch is the next step. The caller sets the second branch. */
  private fork(): { kind: 'split'; first: number; second: number } {
    const step = { kind: 'split' as const, first: this.steps.length + 1, second: this.steps.length + 1 };
    this.push(step);
    return step;
  }

  private push(step: Step): void {
    if (this.steps.length >= STEPS_MAX) throw new RegexSyntaxError('expression too large');
    this.steps.push(step);
  }
}

/** Stands for "no character" before the start and after the end. */
const NONE = -1;

function run(program: readonly Step[], text: string, meter: StepMeter): boolean {
  /** For each step, the last offset in the text at which it was followed. */
  const seen = new Int32Array(program.length).fill(-1);
  meter(program.length >> 4);
  const stack: number[] = [];
  for (let at = 0, before = NONE; ; at += before > 0xffff ? 2 : 1) {
    const after = text.codePointAt(at) ?? NONE;
    const next: number[] = [];
    let cost = 1;
    // The search may begin anywhere, so step 0 joins at every position.
    for (let index: number | undefined = 0; index !== undefined; index = stack.pop()) {
      const step = program[index];
      if (step === undefined || seen[index] === at) continue;
      seen[index] = at;
      cost += step.kind === 'char' ? step.cost : 1;
      if (step.kind === 'match') return true;
      if (step.kind === 'split') stack.push(step.second, step.first);
      else if (step.kind === 'assert' && step.test(before, after)) stack.push(index + 1);
      else if (step.kind === 'char' && after !== NONE && step.test(after)) next.push(index + 1);
    }
    meter(cost);
    if (after === NONE) return false;
    stack.push(...next);
    before = after;
  }
}
