/** Changes whenever a restore, a rebuild or a refresh replaces the files of an instance. */
export const GENERATION_KEY = 'volatile.uuid.generation';

/** The error of a copy that would get the new files of its source with the former configuration. */
export const SOURCE_REPLACED = 'The source was restored, rebuilt or refreshed while this request waited. Repeat it';
