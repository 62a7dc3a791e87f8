import { type Shape, patch, struct, text } from '../values/go-json.schema.js';
import type { ImageAliasesEntry, ImageAliasesEntryPost, ImageAliasesEntryPut, ImageAliasesPost } from './image-alias.js';

const imageAliasesEntryPutFields = {
  description: text,
  target: text,
} satisfies Shape<ImageAliasesEntryPut>;

const imageAliasesEntryFields = {
  ...imageAliasesEntryPutFields,
  name: text,
  type: text,
} satisfies Shape<ImageAliasesEntry>;

const imageAliasesPostFields = {
  ...imageAliasesEntryFields,
} satisfies Shape<ImageAliasesPost>;

const imageAliasesEntryPostFields = {
  name: text,
} satisfies Shape<ImageAliasesEntryPost>;

export const ImageAliasesPostSchema = struct<ImageAliasesPost>(imageAliasesPostFields);
export const ImageAliasesEntryPutSchema = struct<ImageAliasesEntryPut>(imageAliasesEntryPutFields);
export const ImageAliasesEntryPutPatchSchema = patch<ImageAliasesEntryPut>(imageAliasesEntryPutFields);
export const ImageAliasesEntryPostSchema = struct<ImageAliasesEntryPost>(imageAliasesEntryPostFields);
