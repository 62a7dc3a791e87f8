import {
  type Shape,
  flag,
  integer,
  nullableList,
  nullableTexts,
  patch,
  struct,
  structOrNull,
  text,
  textMap,
  timestamp,
} from '../values/go-json.schema.js';
import type { Image, ImageAlias, ImageExportPost, ImagePut, ImageSource, ImagesPost, ImagesPostSource } from './image.js';

const imagePutFields = {
  auto_update: flag,
  properties: textMap,
  public: flag,
  expires_at: timestamp,
  profiles: nullableTexts,
} satisfies Shape<ImagePut>;

const imageSourceFields = {
  alias: text,
  certificate: text,
  protocol: text,
  server: text,
  image_type: text,
} satisfies Shape<ImageSource>;

const imagesPostSourceFields = {
  ...imageSourceFields,
  mode: text,
  type: text,
  url: text,
  name: text,
  fingerprint: text,
  secret: text,
  project: text,
} satisfies Shape<ImagesPostSource>;

export const imageAliasFields = {
  name: text,
  description: text,
} satisfies Shape<ImageAlias>;

const imagesPostFields = {
  ...imagePutFields,
  filename: text,
  source: structOrNull(imagesPostSourceFields),
  compression_algorithm: text,
  format: text.refine((format) => ['', 'unified', 'split'].includes(format), { error: 'an image is "unified" or "split"' }),
  aliases: nullableList(struct(imageAliasFields)),
} satisfies Shape<ImagesPost>;

const imageExportPostFields = {
  target: text,
  secret: text,
  certificate: text,
  aliases: nullableList(struct(imageAliasFields)),
  project: text,
  profiles: nullableTexts,
} satisfies Shape<ImageExportPost>;

/** What another server says of an image: of it as much as a copy takes over. */
export type RemoteImageInfo = Pick<
  Image,
  'public' | 'properties' | 'expires_at' | 'architecture' | 'filename' | 'fingerprint' | 'size' | 'type' | 'created_at'
>;

const remoteImageFields = {
  public: flag,
  properties: textMap,
  expires_at: timestamp,
  architecture: text,
  filename: text,
  fingerprint: text,
  size: integer,
  type: text,
  created_at: timestamp,
} satisfies Shape<RemoteImageInfo>;

export const RemoteImageSchema = struct<RemoteImageInfo>(remoteImageFields);
export const ImagesPostSchema = struct<ImagesPost>(imagesPostFields);
export const ImagePutSchema = struct<ImagePut>(imagePutFields);
export const ImagePutPatchSchema = patch<ImagePut>(imagePutFields);
export const ImageExportPostSchema = struct<ImageExportPost>(imageExportPostFields);
