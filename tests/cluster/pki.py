"""Certificates as other tools make them, through the openssl command."""

import harness

NEW_KEY = ("-nodes", "-days", "30", "-newkey", "ec", "-pkeyopt", "ec_paramgen_curve:P-256")


class Pki:
    """A directory of NAME.crt and NAME.key."""

    def __init__(self, directory):
        self.directory = directory
        directory.mkdir()

    def crt(self, name):
        return self.directory / f"{name}.crt"

    def key(self, name):
        return self.directory / f"{name}.key"

    def make(self, name, subject, issuer, *extensions):
        signer = ("-CA", self.crt(issuer), "-CAkey", self.key(issuer)) if issuer else ()
        harness.run("openssl", "req", "-x509", *NEW_KEY, "-subj", subject, *signer,
                    "-keyout", self.key(name), "-out", self.crt(name),
                    *(word for one in extensions for word in ("-addext", one)))

    def authority(self, name, issuer=None):
        self.make(name, f"/CN={name}", issuer)

    def issue(self, name, issuer, subject=None, names="IP:127.0.0.1",
              usage="serverAuth,clientAuth"):
        self.make(name, subject or f"/CN={name}", issuer, "basicConstraints=CA:false",
                  f"subjectAltName={names}", f"extendedKeyUsage={usage}")

    def write_crl(self, path, issuer, *revoked):
        """Replaces the file atomically."""
        index, settings = self.directory / "index", self.directory / "ca.cnf"
        index.write_text("")
        settings.write_text(f"[ca]\ndefault_ca=own\n[own]\ndatabase={index}\ndefault_md=sha256\n"
                            "default_crl_days=1\n")
        ca = ("openssl", "ca", "-config", settings, "-cert", self.crt(issuer),
              "-keyfile", self.key(issuer))
        for name in revoked:
            harness.run(*ca, "-revoke", self.crt(name))
        harness.run(*ca, "-gencrl", "-out", self.directory / "new.crl")
        (self.directory / "new.crl").replace(path)
