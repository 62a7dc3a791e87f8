/** Objects and lists inside of each other. The contract's own need ten. */
const DEPTH_MAX = 100;
/** Keys of one object. */
const KEYS_MAX = 10_000;
/**
 * Values of all kinds: enough for the largest address set with its configuration. Parsing more would keep everybody else waiting,
 * and take many times the memory of the text.
 */
const VALUES_MAX = 110_000;

const [QUOTE, BACKSLASH, COMMA] = [0x22, 0x5c, 0x2c];
const [OPEN_LIST, CLOSE_LIST, OPEN_OBJECT, CLOSE_OBJECT] = [0x5b, 0x5d, 0x7b, 0x7d];

/**
 * Measures a JSON text while it arrives, before it is parsed: its length says little about what it takes to hold it. Of what is
 * no JSON it says nothing in particular; that is the parser's business.
 */
export class JsonShape {
  /** The limit that it exceeds. */
  problem: string | undefined;
  private values = 1;
  /** Entries so far of each object and list that is open; lists may have any number. */
  private readonly open: number[] = [];
  private isInString = false;
  /** The last character was a backslash in a string. */
  private isEscaped = false;

  add(chunk: Buffer): void {
    let at = this.isInString ? this.afterString(chunk, 0) : 0;
    while (at < chunk.length && this.problem === undefined) {
      const byte = chunk[at++];
      if (byte === QUOTE) at = this.afterString(chunk, at);
      else if (byte === COMMA) this.nextEntry();
      else if (byte === OPEN_OBJECT || byte === OPEN_LIST) this.enter(byte === OPEN_LIST);
      else if (byte === CLOSE_OBJECT || byte === CLOSE_LIST) this.open.pop();
    }
  }

  /** @returns Where it goes on after a string that is open at `start`; the end of the chunk when it does not end there. */
  private afterString(chunk: Buffer, start: number): number {
    let at = start + (this.isEscaped ? 1 : 0);
    this.isEscaped = false;
    for (;;) {
      const quote = chunk.indexOf(QUOTE, at);
      const end = quote < 0 ? chunk.length : quote;
      let backslashes = 0;
      while (end - backslashes > at && chunk[end - backslashes - 1] === BACKSLASH) backslashes++;
      const isEscaped = backslashes % 2 === 1;
      if (quote < 0) {
        this.isInString = true;
        this.isEscaped = isEscaped;
        return chunk.length;
      }
      at = quote + 1;
      if (isEscaped) continue;
      this.isInString = false;
      return at;
    }
  }

  private enter(isList: boolean): void {
    this.open.push(isList ? Number.NEGATIVE_INFINITY : 1);
    if (this.open.length > DEPTH_MAX) this.problem = `more than ${DEPTH_MAX} levels of nested objects and lists`;
    this.nextValue();
  }

  private nextEntry(): void {
    const entries = (this.open.pop() ?? 0) + 1;
    this.open.push(entries);
    if (entries > KEYS_MAX) this.problem = `an object with more than ${KEYS_MAX} keys`;
    this.nextValue();
  }

  private nextValue(): void {
    if (++this.values > VALUES_MAX) this.problem ??= `more than ${VALUES_MAX} values`;
  }
}
