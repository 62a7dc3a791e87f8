/** The time and memory of `JSON.parse` depend on the number of values, and nothing can interrupt it. So they are counted first. */
import { invalid } from './fault.js';

/** So many values take some milliseconds on the main thread. */
export const FEW_VALUES = 50_000;

const [QUOTE, BACKSLASH, COMMA, BRACKET, BRACE] = [0x22, 0x5c, 0x2c, 0x5b, 0x7b];

/** Does not validate the text. @throws Fault `invalid` */
export function requireFewValues(json: string, valuesMax = FEW_VALUES): void {
  let values = 0;
  let isInString = false;
  for (let at = 0; at < json.length; at++) {
    const code = json.charCodeAt(at);
    if (code === QUOTE) isInString = !isInString;
    else if (isInString) at += code === BACKSLASH ? 1 : 0;
    else if ((code === COMMA || code === BRACKET || code === BRACE) && ++values > valuesMax)
      throw invalid(`The JSON document has more than ${valuesMax} values`);
  }
}
