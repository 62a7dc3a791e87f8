import { invalid, messageOf } from '@incus/base/fault.js';
import { quote } from '@incus/api/values/go-text.js';
import type { GatewayObject } from '@incus/drivers/storage/contract/buckets.js';
import { type Attributes, attributesFrom, headersFrom } from '../objects/object-meta.js';
import type { CarriedObject } from './bucket-storage.js';

export async function* toGateway(objects: AsyncIterable<CarriedObject>): AsyncGenerator<GatewayObject> {
  for await (const { key, content, attributes, modifiedAt } of objects) {
    // Without a key, the request would be about the bucket.
    if (key === '') throw invalid('The backup has an object without a key');
    yield { key, ...content, headers: headersFrom(attributes), modifiedAt };
  }
}

export async function* fromGateway(objects: AsyncIterable<GatewayObject>): AsyncGenerator<CarriedObject> {
  for await (const object of objects) {
    const { key, bytes, chunks, modifiedAt } = object;
    yield { key, content: { bytes, chunks }, attributes: importable(object), modifiedAt };
  }
}

/** A gateway has wider limits. A backup that no import accepts would be noticed too late. @throws Fault `invalid` */
function importable({ key, headers }: GatewayObject): Attributes {
  try {
    if (key.includes('\0')) throw invalid('Its key has a NUL character');
    return attributesFrom({ headers: new Map(Object.entries(headers)) });
  } catch (error) {
    throw invalid(`The object ${quote(key)} cannot be exported: ${messageOf(error)}. Replace it or delete it`);
  }
}
