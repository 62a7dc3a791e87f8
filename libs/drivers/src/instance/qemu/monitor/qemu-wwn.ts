/** QEMU wants a WWN as a JSON number, which has more digits than a number of JavaScript. @param json A command with a device. */
export const withNumericWwn = (json: string): string =>
  json.replace(/([{,]"wwn":)"(0x[0-9a-f]+)"/gi, (_all, key: string, hex: string) => `${key}${BigInt(hex)}`);
