import { messageOf } from './fault.js';
import { lineAt } from './yaml-node.js';

const IGNORED = /(?:\s|#.*)*/y;
/** A name, then the separator or the end of the line. */
const NAME = /(?:export[^\S\n]+)?([^\s=:#"']+)(?:[^\S\n]*([=:])|[^\S\n]*(?:#.*)?$)/my;
const QUOTED = /[^\S\n]*(?:"((?:[^"\\]|\\[^])*)"|'((?:[^'\\]|\\[^])*)')[^\S\n]*(?:#.*)?$/my;
const BARE = /(?![^\S\n]*["'])[^\n]*/y;
const ESCAPES: Readonly<Record<string, string>> = { n: '\n', r: '\r', t: '\t', '\\': '\\', '"': '"', $: '$' };
const COMPOSE_ESCAPES: typeof ESCAPES = { ...ESCAPES, a: '\x07', b: '\b', f: '\f', v: '\v', $: '$$' };

/**
 * Reads an environment file with the quotes, blanks, comments and `export` of Compose. Variables in values are not expanded.
 *
 * @param options `needsValues` refuses a name alone, which otherwise has an empty value.
 */
export const parseEnvironment = (
  content: string,
  file: string,
  options: { readonly needsValues: boolean },
): [name: string, value: string][] => parse(content, file, options).map(([name, value = '']) => [name, value]);

export type Variable = [name: string, value: string | undefined];
type Expand = (text: string, earlier: readonly Variable[]) => string;

/** As Compose reads it: a name alone has no value, and `expand` replaces the variables in values outside single quotes. */
export const parseComposeEnvironment = (content: string, file: string, expand: Expand): Variable[] =>
  parse(content, file, { needsValues: false, expand });

function parse(content: string, file: string, options: { readonly needsValues: boolean; readonly expand?: Expand }): Variable[] {
  const variables: Variable[] = [];
  const text = content.replace(/\r\n?/g, '\n');
  let at = 0;
  const take = (pattern: RegExp): RegExpExecArray | undefined => {
    pattern.lastIndex = at;
    const match = pattern.exec(text) ?? undefined;
    if (match !== undefined) at = pattern.lastIndex;
    return match;
  };
  const fail = (problem: string): never => {
    throw new Error(`${file}: line ${lineAt(text, at)}: ${problem}`);
  };
  const expanded = (written: string): string => {
    try {
      return options.expand?.(written, variables) ?? written;
    } catch (error) {
      return fail(messageOf(error));
    }
  };
  const value = (name: string): string => {
    const [bare] = take(BARE) ?? [];
    if (bare !== undefined)
      return expanded((options.expand === undefined ? bare.replace(/\s#.*/, '') : bare.trimStart().replace(/ #.*/, '')).trim());
    const [, double, single] = take(QUOTED) ?? fail(`the value of ${name} has no closing quote, or text after it`);
    const escapes = options.expand === undefined ? ESCAPES : COMPOSE_ESCAPES;
    return single?.replaceAll("\\'", "'") ?? expanded(double!.replace(/\\(.)/g, (whole, char: string) => escapes[char] ?? whole));
  };
  for (take(IGNORED); at < text.length; take(IGNORED)) {
    const [, name = '', separator] = take(NAME) ?? fail('expected NAME=VALUE');
    if (separator === undefined && options.needsValues) fail('expected NAME=VALUE');
    variables.push([name, separator === undefined ? undefined : value(name)]);
  }
  return variables;
}
