const [QUOTE, BACKSLASH, OPEN, CLOSE] = [0x22, 0x5c, 0x7b, 0x7d];

/** Splits a stream of JSON objects without separators into messages (RFC 7047, section 4). */
export class JsonStream {
  private pending: string[] = [];
  private depth = 0;
  private isInString = false;
  private isEscaped = false;

  /** @returns The messages that this text completes. @throws SyntaxError */
  push(text: string): unknown[] {
    const messages: unknown[] = [];
    let start = 0;
    for (let at = 0; at < text.length; at += 1) {
      const code = text.charCodeAt(at);
      if (this.isInString) {
        if (this.isEscaped) this.isEscaped = false;
        else if (code === BACKSLASH) this.isEscaped = true;
        else if (code === QUOTE) this.isInString = false;
      } else if (code === QUOTE) this.isInString = true;
      else if (code === OPEN) this.depth += 1;
      else if (code === CLOSE) {
        this.depth -= 1;
        if (this.depth !== 0) continue;
        this.pending.push(text.slice(start, at + 1));
        messages.push(JSON.parse(this.pending.join('')));
        this.pending = [];
        start = at + 1;
      }
    }
    if (start < text.length) this.pending.push(text.slice(start));
    return messages;
  }
}
