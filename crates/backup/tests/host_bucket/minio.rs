//! MinIO on loopback, with one bucket. Unlike rclone, it has versioning, Object Lock and lifecycle rules.

use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::time::{Duration, Instant};

use base64::Engine as _;
use md5::Digest as _;
use rusty_s3::Method;

use crate::s3::{BUCKET, KEY_ID, SECRET};

pub struct Minio {
    process: Child,
    pub address: SocketAddr,
    _folder: tempfile::TempDir,
}

impl Minio {
    /// Object Lock turns on versioning.
    pub fn start(object_lock: bool) -> Self {
        let installed = |packages| Path::new(&packages).join("minio-server/bin/minio");
        let program = std::env::var_os("ORAMA_TEST_PACKAGES").map_or(PathBuf::from("minio"), installed);
        let folder = tempfile::tempdir().unwrap();
        // MinIO does not report a port that it chose.
        let address = SocketAddr::from(([127, 0, 0, 1], orama_testing::net::reserved_port()));
        let mut command = Command::new(program);
        command
            .env_clear()
            .envs(std::env::var_os("PATH").map(|path| ("PATH", path)))
            .env("HOME", folder.path());
        command.envs(["MINIO_UPDATE", "MINIO_BROWSER", "MINIO_CALLHOME_ENABLE"].map(|name| (name, "off")));
        command.envs([("MINIO_ROOT_USER", KEY_ID), ("MINIO_ROOT_PASSWORD", SECRET), ("MINIO_CI_CD", "1")]);
        command
            .args(["server", "--quiet", "--address", &address.to_string()])
            .arg(folder.path().join("data"));
        let process = command.stdin(Stdio::null()).spawn().expect("minio: run `cargo xtask setup`");
        let (mut minio, began) = (Self { process, address, _folder: folder }, Instant::now());
        let lock = [("x-amz-bucket-object-lock-enabled", &*object_lock.to_string())];
        while let Err(error) = minio.call(Method::Put, None, &lock, "") {
            assert!(
                began.elapsed().as_secs() < 120 && minio.process.try_wait().unwrap().is_none(),
                "{error}"
            );
            std::thread::sleep(Duration::from_millis(100));
        }
        minio
    }

    /// Sets a subresource of the bucket, such as `lifecycle`.
    pub fn put(&self, subresource: &str, xml: &str) {
        let md5 = base64::engine::general_purpose::STANDARD.encode(md5::Md5::digest(xml));
        self.call(Method::Put, Some(subresource), &[("content-md5", &md5)], xml).unwrap();
    }

    pub fn get(&self, subresource: &str) -> String {
        self.call(Method::Get, Some(subresource), &[], "").unwrap()
    }

    fn call(
        &self,
        method: Method,
        subresource: Option<&str>,
        headers: &[(&str, &str)],
        body: &str,
    ) -> Result<String, ureq::Error> {
        let (url, now) = (
            format!("http://{}/{BUCKET}", self.address).parse().unwrap(),
            std::time::SystemTime::now().try_into().unwrap(),
        );
        let (query, signed) = (subresource.map(|name| (name, "")).into_iter(), headers.iter().copied());
        let url =
            rusty_s3::signing::sign(&now, method, url, KEY_ID, SECRET, None, "us-east-1", 600, query, signed);
        let request = ureq::http::Request::builder().method(method.to_str()).uri(url.as_str());
        let request = headers.iter().fold(request, |request, (name, value)| request.header(*name, *value));
        let agent = ureq::Agent::config_builder().proxy(None).build().new_agent();
        agent.run(request.body(body)?)?.body_mut().read_to_string()
    }
}

impl Drop for Minio {
    fn drop(&mut self) {
        let _ = self.process.kill().and_then(|()| self.process.wait());
    }
}
