import { messageOf } from '@incus/base/fault.js';
import { parseYaml } from '@incus/base/yaml-document.js';
import { parseBackupConfig, parseBackupIndex, parseBucketIndex } from './backup-index.js';
import { listedAliases, listedImage } from './image-lists.js';
import { parseMetadataYaml, parseWrittenMetadata } from './metadata-yaml.js';

/** What is made of a document, by name: functions do not travel between threads. */
export const READERS = {
  /** What is wrong with a YAML document that others are to read; undefined: nothing. Like Incus, only of the first one in it. */
  yamlError: (document: string): string | undefined => {
    try {
      parseYaml(document, { others: 'ignored', binaries: 'undecoded' });
      return undefined;
    } catch (error) {
      return `yaml: ${messageOf(error)}`;
    }
  },
  imageMetadata: parseMetadataYaml,
  writtenMetadata: parseWrittenMetadata,
  backupIndex: parseBackupIndex,
  backupConfig: parseBackupConfig,
  bucketIndex: parseBucketIndex,
  listedImage,
  listedAliases,
};
export type Readers = typeof READERS;
export type Document = Parameters<Readers[keyof Readers]>[0];
