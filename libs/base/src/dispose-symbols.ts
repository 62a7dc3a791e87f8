/** QuickJS and Safari lack the symbols of `using`. The bundlers rewrite that statement, and look for the registered ones instead. */
for (const name of ['dispose', 'asyncDispose'])
  if (!(name in Symbol)) Object.defineProperty(Symbol, name, { value: Symbol.for(`Symbol.${name}`) });
