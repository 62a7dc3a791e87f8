/** Commands are split at spaces, so the body has none. */
export const query = (method: string, url: string, body?: unknown): string =>
  `query --wait -X ${method} ${url} ${body === undefined ? '' : `-d ${JSON.stringify(body).replaceAll(' ', '\\u0020')}`}`;
