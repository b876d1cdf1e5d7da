// Builds the page of one library, whose name is the mode. FEDBUS_CLIENT is the path of the built client.js.
export default ({ mode }) => ({
  resolve: { alias: { library: `${process.cwd()}/${mode}.js`, 'fedbus-client': process.env.FEDBUS_CLIENT } },
  build: { outDir: `sites/${mode}`, reportCompressedSize: false },
});
