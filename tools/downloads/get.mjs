/** `get.mjs URL FILE`: downloads a file. It is a process of its own, so that callers stay synchronous. */
import { writeFile } from 'node:fs/promises';

const [url = '', file = ''] = process.argv.slice(2);
try {
  const response = await fetch(url);
  if (!response.ok || response.body === null) throw new Error(`HTTP status ${response.status}`);
  await writeFile(file, response.body);
} catch (error) {
  console.error(`${url}: ${String(/** @type {Error} */ (error).cause ?? error)}`);
  process.exit(1);
}
