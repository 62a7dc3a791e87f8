const withSlash = (path: string): string => (path.endsWith('/') ? path : `${path}/`);

/** Whether the path is the directory or lies below it. It compares text, so resolve links and `..` first. */
export const isWithin = (path: string, directory: string): boolean => withSlash(path).startsWith(withSlash(directory));
