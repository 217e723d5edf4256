// The PeerJS server as it comes. An argument names the PEM file with its certificate and key, and turns TLS on.
const { readFileSync } = require('node:fs');
const { PeerServer } = require('peer');

const pem = process.argv[2] && readFileSync(process.argv[2]);
const ssl = pem && { key: pem, cert: pem };

PeerServer({ host: '127.0.0.1', port: 0, path: '/', concurrent_limit: 100000, ssl }, (server) =>
  console.log(server.address().port),
);
