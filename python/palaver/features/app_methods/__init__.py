"""Methods that an application adds to the protocol under `app.`."""
