/** A benchmark that imports this module starts when the host is quiet. */
import { conditionsWhenQuiet } from './result-files.mjs';

export { writeResult } from './result-files.mjs';

const AT_START = await conditionsWhenQuiet();

/** For the text of a result. */
export const conditions = (): string => AT_START;
