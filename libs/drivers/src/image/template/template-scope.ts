import { invalid } from '@incus/base/fault.js';
import type { Value } from './template-value.js';

const sizeOf = (value: Value): number => (typeof value === 'string' ? value.length : 1);

/** The cost of scanning a text once. */
export const costOfReading = (value: Value): number => 1 + Math.floor(sizeOf(value) / 64);
/** The cost of a substring search, which at worst compares every position. */
export const costOfSearching = (what: Value, where: Value): number => 1 + Math.floor((sizeOf(what) * sizeOf(where)) / 65_536);

const LIMITS = {
  /** Characters of one rendered file. Configuration files are a few kilobytes; this keeps a loop from filling memory. */
  outputCharsMax: 4 * 1024 * 1024,
  /** Evaluations and repetitions of one rendering, a few seconds' worth at most. */
  stepsMax: 1_000_000,
} as const;

/** What one rendering may use, shared by all its scopes. */
export class Budget {
  private steps = 0;
  private chars = 0;

  /** @param cost In steps: more than one for work that grows with its operands. */
  step(cost = 1): void {
    this.steps += cost;
    if (this.steps > LIMITS.stepsMax) throw invalid('Failed to render template: it takes too long');
  }

  write(text: string): void {
    this.chars += text.length;
    if (this.chars > LIMITS.outputCharsMax) throw invalid('Failed to render template: the result is too large');
  }
}

/** The variables an expression sees. What a block sets is forgotten at its end. */
export class Scope {
  private readonly own: Map<string, Value>;

  constructor(
    readonly root: ReadonlyMap<string, Value>,
    readonly budget: Budget,
    own: ReadonlyMap<string, Value> = new Map(),
    /** Whether output is made safe for HTML. Templates of images start without. */
    public escapes = false,
  ) {
    this.own = new Map(own);
  }

  get(name: string): Value {
    return this.own.has(name) ? this.own.get(name) : this.root.get(name);
  }

  set(name: string, value: Value): void {
    this.own.set(name, value);
  }

  child(): Scope {
    return new Scope(this.root, this.budget, this.own, this.escapes);
  }
}

/** Where rendered text goes. */
export class Output {
  private readonly parts: string[] = [];

  constructor(private readonly budget: Budget) {}

  write(text: string): void {
    this.budget.write(text);
    this.parts.push(text);
  }

  toString(): string {
    return this.parts.join('');
  }
}

export type Evaluate = (scope: Scope) => Value;
export type Render = (scope: Scope, output: Output) => void;
