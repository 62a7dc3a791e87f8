const ESCAPES: Readonly<Record<string, string>> = { n: '\n', t: '\t' };
/** Quoted, escaped, a substitution that stays as it is, or ordinary characters. */
const PIECE = /'([^']*)'|"((?:[^"\\]|\\[^])*)"|(\\[^])|(`[^`]*`|\$\([^)]*\)|[^ \t\r\n'"\\`;&|<>])|([ \t\r\n]+)/y;

const unescaped = (text: string): string => text.replace(/\\([^])/g, (_, char: string) => ESCAPES[char] ?? char);

/**
 * Splits a command as Compose does. No shell runs it, and it ends at the first of `;&|<>` outside quotes.
 *
 * @returns Undefined if a quote stays open. `rest` is the text from that character on.
 */
export function commandWords(line: string): { readonly words: string[]; readonly rest: string } | undefined {
  const words: string[] = [];
  let word: string | undefined;
  let at = 0;
  while (at < line.length && !';&|<>'.includes(line[at]!)) {
    PIECE.lastIndex = at;
    const [whole, single, double, escaped, ordinary, blank] = PIECE.exec(line) ?? [];
    if (whole === undefined) return undefined;
    at += whole.length;
    if (blank !== undefined && word !== undefined) words.push(word);
    word = blank === undefined ? (word ?? '') + (single ?? ordinary ?? unescaped(double ?? escaped ?? '')) : undefined;
  }
  const isRedirection = line[at] === '>' && /^\d$/.test(word ?? '');
  return { words: word === undefined || isRedirection ? words : [...words, word], rest: line.slice(at) };
}
