import { type Shape, flag, integer, mapOf, patch, struct, structOrNull, text, textMap, texts } from '../values/go-json.schema.js';
import type { ImageMetadata, ImageMetadataTemplate } from './image-metadata.js';

const imageMetadataTemplateFields = {
  when: texts,
  create_only: flag,
  template: text,
  properties: textMap,
  uid: text,
  gid: text,
  mode: text,
} satisfies Shape<ImageMetadataTemplate>;

const imageMetadataFields = {
  architecture: text,
  creation_date: integer,
  expiry_date: integer,
  properties: textMap,
  templates: mapOf(structOrNull(imageMetadataTemplateFields)),
} satisfies Shape<ImageMetadata>;

export const ImageMetadataSchema = struct<ImageMetadata>(imageMetadataFields);
export const ImageMetadataPatchSchema = patch<ImageMetadata>(imageMetadataFields);
