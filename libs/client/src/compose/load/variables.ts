import { quote } from '@incus/api/values/go-text.js';

const NAME = /[A-Za-z_]\w*/y;
const OPERATOR = /:?[-?+]/y;
const DEPTH_MAX = 20;

/** Replaces `$NAME` and `${NAME}` with their operators, as Compose does. `$$` is a dollar sign. */
export class Variables {
  /**
   * @param unset Collects those that are used without being set, and count as empty.
   * @param used Collects all that are used.
   */
  constructor(
    private readonly values: ReadonlyMap<string, string>,
    readonly unset = new Set<string>(),
    readonly used = new Set<string>(),
  ) {}

  /** With further variables, which do not replace these. */
  with(more: readonly (readonly [string, string | undefined])[]): Variables {
    const set = more.flatMap(([name, value]) => (value === undefined ? [] : [[name, value] as const]));
    return new Variables(new Map([...set, ...this.values]), this.unset, this.used);
  }

  overriding(name: string, value: string): Variables {
    return new Variables(new Map([...this.values, [name, value]]), this.unset, this.used);
  }

  get(name: string): string | undefined {
    this.used.add(name);
    return this.values.get(name);
  }

  /** @throws Error for a required variable that is not set, and for a malformed reference */
  expand(text: string, depth = 0): string {
    if (depth > DEPTH_MAX) throw new Error(`variables are nested deeper than ${DEPTH_MAX}`);
    let [result, at] = ['', 0];
    for (let dollar = text.indexOf('$'); dollar >= 0; dollar = text.indexOf('$', at)) {
      result += text.slice(at, dollar);
      const name = matchAt(NAME, text, dollar + 1);
      if (text[dollar + 1] === '{') {
        at = closingBrace(text, dollar + 2) + 1;
        result += this.braced(text.slice(dollar + 2, at - 1), depth);
      } else {
        at = dollar + 1 + (text[dollar + 1] === '$' ? 1 : name.length);
        result += name === '' ? '$' : this.plain(name);
      }
    }
    return result + text.slice(at);
  }

  private plain(name: string): string {
    if (!this.values.has(name)) this.unset.add(name);
    return this.get(name) ?? '';
  }

  private braced(inside: string, depth: number): string {
    const name = matchAt(NAME, inside, 0);
    const operator = matchAt(OPERATOR, inside, name.length);
    if (name === '' || (operator === '' && name !== inside))
      throw new Error(`invalid variable ${quote(`\${${inside}}`)}. Write $$ for a dollar sign`);
    if (operator === '') return this.plain(name);
    const value = this.get(name);
    const isSet = value !== undefined && (value !== '' || !operator.startsWith(':'));
    const argument = (): string => this.expand(inside.slice(name.length + operator.length), depth + 1);
    if (operator.endsWith('+')) return isSet ? argument() : '';
    if (isSet) return value;
    if (operator.endsWith('-')) return argument();
    throw new Error(`the variable ${name} is required: ${argument() || 'set it, or add it to .env'}`);
  }
}

function matchAt(pattern: RegExp, text: string, at: number): string {
  pattern.lastIndex = at;
  return pattern.exec(text)?.[0] ?? '';
}

function closingBrace(text: string, from: number): number {
  for (let at = from, open = 1; at < text.length; at++) {
    if (text[at] === '{') open++;
    else if (text[at] === '}' && --open === 0) return at;
  }
  throw new Error('a variable has no closing brace. Write $$ for a dollar sign');
}
