/** More than this is not shown in the page: a guest decides how long its files and logs are. */
export const TEXT_BYTES_MAX = 1024 * 1024;

export interface ReadText {
  readonly bytes: Uint8Array;
  readonly isCut: boolean;
}

/** Reads the start of a reply, and drops the rest. */
export async function readStart(response: Response): Promise<ReadText> {
  const reader = response.body?.getReader();
  const chunks: Uint8Array<ArrayBuffer>[] = [];
  let size = 0;
  while (reader !== undefined && size <= TEXT_BYTES_MAX) {
    const { done, value } = await reader.read();
    if (done) break;
    chunks.push(value);
    size += value.length;
  }
  await reader?.cancel();
  return { bytes: new Uint8Array(await new Blob(chunks).slice(0, TEXT_BYTES_MAX).arrayBuffer()), isCut: size > TEXT_BYTES_MAX };
}

/** Reads a whole reply, and keeps its end. */
export async function readEnd(response: Response): Promise<ReadText> {
  const reader = response.body?.getReader();
  const chunks: Uint8Array<ArrayBuffer>[] = [];
  let size = 0;
  for (let read = await reader?.read(); read?.done === false; read = await reader?.read()) {
    chunks.push(read.value);
    size += read.value.length;
    while (size - chunks[0]!.length > TEXT_BYTES_MAX) size -= chunks.shift()!.length;
  }
  return { bytes: new Uint8Array(await new Blob(chunks).slice(-TEXT_BYTES_MAX).arrayBuffer()), isCut: size > TEXT_BYTES_MAX };
}

/** @returns Undefined unless saving the text again would give the same bytes. A text area would change carriage returns. */
export function editableText({ bytes, isCut }: ReadText): string | undefined {
  if (isCut || bytes.includes(0) || bytes.includes(13)) return undefined;
  try {
    return new TextDecoder('utf-8', { fatal: true, ignoreBOM: true }).decode(bytes);
  } catch {
    return undefined;
  }
}

/** Without the escape sequences and control characters of a terminal. */
export const withoutEscapes = (text: string): string =>
  text.replace(/\x1b(\[[0-?]*[ -/]*[@-~]|[()][0-~]|[0-~])|[\x00-\x08\x0b-\x1f\x7f]/g, '');

export const plainText = (bytes: Uint8Array): string => withoutEscapes(new TextDecoder().decode(bytes));
