/** The two ways in which a value of routes holds several things. */

export const listItemsOf = (value = ''): string[] => value.split(/[\s,]+/).filter((item) => item !== '');
export const linesOf = (value = ''): string[] => value.split(/\r?\n/).filter((line) => line.trim() !== '');
