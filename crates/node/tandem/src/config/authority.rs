//! What follows from `[cluster.tls] ca_key`: the node issues its own certificate, and admits new hosts.

use super::Config;
use control::NodeAdmissionSettings;
use enrolment::NodeCertificate;
use mesh::certs::CertificateSubject;
use std::collections::BTreeSet;
use std::net::SocketAddr;

impl Config {
    /// The certificate that this node issues. It names the node's addresses, so that it also serves for HTTPS.
    pub(crate) fn own_certificate(&self) -> Option<NodeCertificate> {
        let tls = self.cluster.tls.as_ref()?;
        let addresses = self.own_addresses().into_iter().chain(self.sip.advertise.addresses().iter().copied());
        let mut hosts: BTreeSet<String> =
            addresses.filter(|ip| !ip.is_unspecified()).map(|ip| ip.to_string()).collect();
        // Other nodes expect exactly one name in that domain.
        hosts.extend(self.cluster.advertise.iter().map(|it| it.host.clone()).filter(|host| !host.ends_with(".tandem")));
        Some(NodeCertificate {
            files: mesh::TlsFiles { ca: tls.ca.clone(), cert: tls.cert.clone(), key: tls.key.clone() },
            ca_key: tls.ca_key.clone()?,
            subject: CertificateSubject { name: self.node.name.clone(), hosts: hosts.into_iter().collect() },
        })
    }

    /// Issues the certificate into a temporary directory and uses it from there, so that a check sees what a start
    /// would, without writing to the node's directories.
    ///
    /// # Errors
    /// The CA or the node's key is unusable.
    pub(crate) fn with_trial_certificate(&mut self) -> anyhow::Result<Option<tempfile::TempDir>> {
        let Some(mut certificate) = self.own_certificate() else { return Ok(None) };
        let folder = tempfile::tempdir()?;
        let real = std::mem::replace(&mut certificate.files.cert, folder.path().join("node.pem"));
        certificate.renew(api::now())?;
        let uses =
            [self.cluster.tls.as_mut().map(|tls| &mut tls.cert), self.http.tls.as_mut().map(|tls| &mut tls.cert)];
        let portal = self.http.portal.as_mut().and_then(|portal| portal.tls.as_mut()).map(|tls| &mut tls.cert);
        for path in uses.into_iter().flatten().chain(portal).filter(|path| **path == real) {
            path.clone_from(&certificate.files.cert);
        }
        Ok(Some(folder))
    }

    /// `None` also without HTTPS, because admitting a host sends keys.
    pub(crate) fn admission(&self) -> Option<NodeAdmissionSettings> {
        let (tls, mesh, api) = (self.cluster.tls.as_ref()?, self.cluster.listen?, self.http.listen);
        let shares_host = api.ip().is_unspecified() || api.ip() == mesh.ip();
        let address = match &self.cluster.advertise {
            Some(public) if shares_host => {
                super::MeshEndpoint { host: public.host.clone(), port: None }.or_port(api.port())
            }
            None if shares_host => SocketAddr::new(mesh.ip(), api.port()).to_string(),
            Some(_) | None => api.to_string(),
        };
        Some(NodeAdmissionSettings {
            node: self.node.name.clone(),
            address,
            ca: tls.ca.clone(),
            ca_key: tls.ca_key.clone().filter(|_| self.http.tls.is_some())?,
            key_file: self.node.key_file.clone(),
        })
    }
}
