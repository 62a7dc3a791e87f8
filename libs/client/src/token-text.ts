/** A token without what files, mail and terminals add: white space, line breaks and a byte-order mark, also an undecodable one. */
export const bareToken = (text: string): string => text.replace(/[\s\ufffd]/g, '');
